import { linuxFiles } from "../../kernel/file.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import type { Files } from "../../lib/files.ts";
import { setProxyEnvironment } from "../../lib/proxy-fallback.ts";
import { inspectConfig, requireValid, type Settings } from "../config/config.ts";
import { readConfigSources } from "../config/config-sources.ts";
import { withInheritedValues } from "../config/inherited.ts";
import { readReleaseHistory } from "../config/release-history.ts";
import type { Output } from "./output.ts";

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
  /**
   * Returns the settings together with any validation errors. Throws only if the file cannot be read. `withOptions`
   * applies command-line options, which can change the directories that reveal the host's previous release.
   */
  inspectSettings(withOptions?: (settings: Settings) => Settings): Settings;
}

export function createApp(out: Output, env: App["env"]): App {
  setProxyEnvironment(env);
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
      settings ??= requireValid(this.inspectSettings());
      return settings;
    },
    inspectSettings(withOptions = (loaded) => loaded) {
      const local = withOptions(inspectConfig(readConfigSources(this.configFile, env)));
      return withInheritedValues(local, readReleaseHistory(this.files, local.config).defaults);
    },
  };
}
