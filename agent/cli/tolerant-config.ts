import { messageOf } from "../../lib/error.ts";
import { type Config, readConfigFromEnv } from "../config/config.ts";
import { listKeys } from "../config/schema.ts";
import type { App } from "../feature.ts";

/** A command may need the settings several times, but prints their warnings once. */
const loaded = new WeakMap<App, Config>();

/**
 * Returns the settings with defaults in place of invalid values, and prints a warning for each invalid value. Commands
 * that diagnose or repair a host use this function, because those commands are needed most when a typo keeps the agent
 * from starting.
 */
export function readTolerantConfig(app: App): Config {
  return loaded.getOrInsertComputed(app, () => readTolerantSettings(app).config);
}

/** Like {@link readTolerantConfig}, but also returns the errors. */
export function readTolerantSettings(app: App): { readonly config: Config; readonly problems: readonly string[] } {
  const settings = app.inspectSettings();
  const problems = [...settings.problems];
  let { config } = settings;
  if (findProblem(app, config) !== undefined) {
    config = readConfigFromEnv(app.schema, {});
    for (const key of listKeys(app.schema)) {
      const candidate = { ...config, [key]: settings.config[key] };
      const problem = findProblem(app, candidate);
      if (problem === undefined) config = candidate;
      else problems.push(problem);
    }
  }
  for (const problem of problems) app.out.note(`! ${problem}`);
  if (problems.length > 0) app.out.note("! This command uses the default for each setting that it cannot read.");
  return { config, problems };
}

function findProblem({ features }: App, config: Config): string | undefined {
  try {
    for (const feature of features) feature.parseSettings?.(config);
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}
