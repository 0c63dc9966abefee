import { type Config, inspectConfig } from "../../agent/config/config.ts";
import { readConfigSources } from "../../agent/config/config-sources.ts";
import { buildSchema, type CORE_SETTINGS } from "../../agent/config/schema.ts";
import type { App } from "../../agent/feature.ts";
import { listUsableNameServers } from "../../cluster/networks/name-servers.ts";
import { DNS_SETTINGS } from "../../dns/agent/settings.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { linuxFiles, writeAll } from "../../kernel/system/file.ts";
import { formatIp } from "../../lib/address.ts";
import { OVERLAY_SETTINGS } from "../../overlay/agent/settings.ts";

export type PluginHost = Pick<App, "out" | "files" | "kernel">;

/** The plugin uses no inherited setting, so it avoids `createApp`, whose release detection would slow down each call. */
export function openPluginHost(): PluginHost {
  let kernel: Kernel | undefined;
  return {
    out: { line: () => {}, note: (text) => writeAll(2, "standard error", `${text}\n`) },
    files: linuxFiles,
    get kernel() {
      kernel ??= openLinux();
      return kernel;
    },
  };
}

export type PluginConfig = Pick<Config, keyof (typeof CORE_SETTINGS & typeof DNS_SETTINGS & typeof OVERLAY_SETTINGS)>;

/** Reads only the settings that the plugin uses, because loading every feature would slow down each call. */
export function readPluginConfig(env: App["env"]): PluginConfig {
  const schema = buildSchema([{ settings: DNS_SETTINGS }, { settings: OVERLAY_SETTINGS }]);
  return inspectConfig(schema, readConfigSources(undefined, env)).config;
}

/** Lists the DNS server addresses that are currently assigned to this node. A host without an agent has none. */
export function listPresentNameServers({ kernel }: PluginHost, config: PluginConfig): string[] {
  const present = new Set(kernel.addresses().map(({ address }) => formatIp(address.ip)));
  return listUsableNameServers(config).filter((address) => present.has(address));
}
