import { resolve } from "node:path";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { DEFAULT_CONFIG_FILE, inspectConfig, requireValid, type Settings } from "../config/config.ts";
import { CONFIG_VARIABLE, readConfigSources } from "../config/config-sources.ts";
import { buildSchema } from "../config/schema.ts";
import type { App, Feature } from "../feature.ts";
import type { Output } from "./output.ts";

/** Exit statuses, as documented in the help text. */
export const EXIT = { good: 0, bad: 1, usage: 2 } as const;

export function createApp(features: readonly Feature[], out: Output, env: App["env"]): App {
  let kernel: Kernel | undefined;
  let settings: Settings | undefined;
  return {
    features,
    schema: buildSchema(features),
    out,
    files: linuxFiles,
    env,
    configFile: undefined,
    exitCode: EXIT.good,
    get kernel() {
      kernel ??= openLinux();
      return kernel;
    },
    settings() {
      settings ??= requireValid(this.inspectSettings());
      return settings;
    },
    inspectSettings() {
      return inspectConfig(this.schema, readConfigSources(this.configFile, env));
    },
  };
}

/** Returns the absolute path of the settings file, which need not exist. */
export function findConfigFile(app: App): string {
  return resolve(app.configFile ?? app.env[CONFIG_VARIABLE] ?? DEFAULT_CONFIG_FILE);
}
