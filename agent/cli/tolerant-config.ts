import { parseDnsSettings } from "../../dns/settings.ts";
import { messageOf } from "../../lib/error.ts";
import { type Config, KEYS, readConfigFromEnv } from "../config/config.ts";
import type { App } from "./app.ts";

/** A command may need the settings several times, but prints their warnings once. */
const loaded = new WeakMap<App, Config>();

/**
 * Returns the settings with defaults in place of invalid values, and prints a warning for each invalid value. Commands
 * that diagnose or repair a host use this function, because those commands are needed most when a typo keeps the agent
 * from starting.
 */
export function readTolerantConfig(app: App): Config {
  const config = loaded.get(app) ?? readTolerantSettings(app).config;
  loaded.set(app, config);
  return config;
}

/** Like {@link readTolerantConfig}, but also returns the errors. */
export function readTolerantSettings(app: App): { readonly config: Config; readonly problems: readonly string[] } {
  const settings = app.inspectSettings();
  const problems = [...settings.problems];
  let { config } = settings;
  if (findDnsProblem(config) !== undefined) {
    config = readConfigFromEnv({});
    for (const key of KEYS) {
      const candidate = { ...config, [key]: settings.config[key] };
      const problem = findDnsProblem(candidate);
      if (problem === undefined) config = candidate;
      else problems.push(problem);
    }
  }
  for (const problem of problems) app.out.note(`! ${problem}`);
  if (problems.length > 0) app.out.note("! This command uses the default for each setting that it cannot read.");
  return { config, problems };
}

function findDnsProblem(config: Config): string | undefined {
  try {
    parseDnsSettings(config);
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}
