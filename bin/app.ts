import {
  CONFIG_VARIABLE,
  type ConfigSources,
  DEFAULT_CONFIG_FILE,
  inspectConfig,
  readConfig,
  type Settings,
} from "../host/config.ts";
import type { Output } from "../host/output.ts";
import { linuxFiles } from "../kernel/file.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { openLinux } from "../kernel/linux.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { readTextFile } from "../lib/text-file.ts";

/** Exit statuses, as documented in the help text. */
export const EXIT = { good: 0, bad: 1, usage: 2 } as const;

/** The dependencies and state shared by all commands. */
export interface App {
  readonly out: Output;
  readonly files: Files;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Opened at first use. */
  readonly kernel: Kernel;
  /** The value of `--config`, if given. */
  configFile: string | undefined;
  /** Exit status when the command ends without throwing. */
  exitCode: number;
  /** Loads the settings on first use. Throws a NetError that lists every invalid setting. */
  settings(): Settings;
  /** Returns the settings together with any validation errors. Throws only if the file cannot be read. */
  inspectSettings(): Settings;
}

export function createApp(out: Output, env: App["env"]): App {
  let kernel: Kernel | undefined;
  let settings: Settings | undefined;
  return {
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
      settings ??= readConfig(readConfigSources(this.configFile, env));
      return settings;
    },
    inspectSettings() {
      return inspectConfig(readConfigSources(this.configFile, env));
    },
  };
}

/** Uses `--config`, then DCOS_NET_CONFIG, then the default path. Only the default file may be missing. */
function readConfigSources(option: string | undefined, env: App["env"]): ConfigSources {
  const explicitFile = option ?? env[CONFIG_VARIABLE];
  const file = explicitFile ?? DEFAULT_CONFIG_FILE;
  const text = readTextFile(file);
  if (text === undefined && explicitFile !== undefined) {
    throw new NetError("not-found", {
      tried: `read configuration file ${explicitFile}`,
      said: "the file does not exist",
      remedy: `create the file, or select another one with ${option === undefined ? CONFIG_VARIABLE : "--config"}`,
    });
  }
  return { text, file, env };
}
