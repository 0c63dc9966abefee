import { NetError } from "../../lib/error.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import { type ConfigSources, DEFAULT_CONFIG_FILE } from "./config.ts";

/** The environment variable that selects the configuration file if `--config` is absent. */
export const CONFIG_VARIABLE = "DCOS_NET_CONFIG";

/** Uses `--config`, then DCOS_NET_CONFIG, then the default path. Only the default file may be missing. */
export function readConfigSources(option: string | undefined, env: ConfigSources["env"]): ConfigSources {
  const explicitFile = option ?? env[CONFIG_VARIABLE];
  const file = explicitFile ?? DEFAULT_CONFIG_FILE;
  const text = readTextFile(file);
  if (text === undefined && explicitFile !== undefined) {
    throw new NetError("not-found", {
      tried: `read configuration file ${explicitFile}`,
      reason: "the file does not exist",
      remedy: `create the file, or select another one with ${option === undefined ? CONFIG_VARIABLE : "--config"}`,
    });
  }
  return { text, file, env };
}
