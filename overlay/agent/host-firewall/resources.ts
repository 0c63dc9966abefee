import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import {
  closeFirewalld,
  firewalldMarkerDir,
  listFirewalldEntries,
  podmanMarkerDir,
} from "../../../firewall/host/firewalld.ts";
import { buildIptablesRemovals } from "../../../firewall/host/iptables.ts";
import { applyCommands } from "../../../kernel/packet-path/rules/commands.ts";
import { openDBus } from "../../../lib/clients/dbus.ts";

/**
 * Lists the host firewall rules that dcos-net added. Running containers need these rules, even within one bridge.
 * A rollback always keeps them, because the firewall would otherwise cut off the host.
 */
export function firewallResources({ config, kernel, files }: Host): ManagedResource[] {
  const markerDirs = [firewalldMarkerDir(config.state_dir), podmanMarkerDir(config.state_dir)];
  const entries = markerDirs.flatMap((directory) => listFirewalldEntries(files, directory));
  return [
    ...(["ip", "ip6"] as const).flatMap((family) => {
      const commands = buildIptablesRemovals(kernel, family);
      if (commands.length === 0) return [];
      return {
        what: `dcos-net chains in table ${family} filter`,
        isProtection: true,
        remove: () => applyCommands(kernel.nftables, commands),
      };
    }),
    ...(entries.length === 0
      ? []
      : [
          {
            what: `in firewalld: ${entries.map(({ description }) => description).join(", ")}`,
            isProtection: true,
            async remove() {
              const bus = await openDBus();
              try {
                await closeFirewalld(bus, files, markerDirs);
              } finally {
                bus?.close();
              }
            },
          },
        ]),
  ];
}
