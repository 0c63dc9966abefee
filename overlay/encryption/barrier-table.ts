import { type Family, formatPrefix, type Prefix } from "../../lib/address.ts";
import type { Cluster, ClusterNode } from "../cluster.ts";
import { ADDRESS_TYPE, perFamily } from "../filter-commands.ts";
import { buildReadyCommands } from "../guard/ready.ts";
import { listRanges } from "../ranges.ts";
import { ENCRYPTION_TABLE } from "./model.ts";
import { listTunnelRanges, listUnderlayAddresses } from "./routing.ts";

/** Any bit would do, because the next chain restores it. */
const TOGGLE_MARK = "meta mark set meta mark ^ 0x100000";

/** Returns the addresses that must never appear on the underlay if encryption is required. */
export function listPrivateRanges({ overlays }: Cluster, self: ClusterNode): Prefix[] {
  return [...listRanges(overlays), ...listTunnelRanges(self)];
}

/**
 * Returns the contents of the table that lets containers start if encryption is required. A saved ruleset can restore
 * the table at boot, before the agent has added routes and traffic filters, so the table also drops plaintext itself.
 */
export function buildBarrierTable(cluster: Cluster, self: ClusterNode, uplinks: readonly string[]): string[] {
  const table = `inet ${ENCRYPTION_TABLE}`;
  const set = (name: string, definition: string, elements: readonly string[]) => [
    `add set ${table} ${name} { type ${definition}; }`,
    ...(elements.length === 0 ? [] : [`add element ${table} ${name} { ${[...new Set(elements)].join(", ")} }`]),
  ];
  const addressSet = (name: string, family: Family, prefixes: readonly Prefix[]) =>
    set(
      `${name}${family}`,
      `${ADDRESS_TYPE[family]}; flags interval`,
      prefixes.filter(({ ip }) => ip.family === family).map(formatPrefix),
    );
  const addRules = (name: string, rules: readonly string[]) =>
    rules.flatMap(perFamily).map((rule) => `add rule ${table} ${name} ${rule}`);
  const chain = (name: string, hook: string, rules: readonly string[]) => [
    `add chain ${table} ${name} { type ${hook}; }`,
    ...addRules(name, rules),
  ];
  // Every packet passes these hooks before and after encryption, so look up its link only once.
  const uplinkChain = (name: string, hook: string, link: "iifname" | "oifname", rules: readonly string[]) => [
    `add chain ${table} ${name}_uplink`,
    ...addRules(`${name}_uplink`, rules),
    ...chain(name, hook, []),
    `add rule ${table} ${name} ${link} @uplinks goto ${name}_uplink`,
  ];
  const nodes = cluster.nodes.flatMap((node) => (node.name === self.name ? [] : listUnderlayAddresses(node)));
  const toNode = "IP saddr @private# IP daddr @nodes#";
  return [
    ...set(
      "uplinks",
      "ifname",
      uplinks.map((name) => JSON.stringify(name)),
    ),
    ...([4, 6] as const).flatMap((family) => [
      ...addressSet("private", family, listPrivateRanges(cluster, self)),
      ...addressSet("nodes", family, nodes),
    ]),
    ...uplinkChain("inbound", "filter hook prerouting priority -300", "iifname", ["IP daddr @private# drop"]),
    // This chain runs before masquerading hides the container's address.
    ...uplinkChain("outbound", "filter hook postrouting priority 90", "oifname", [
      "IP daddr @private# drop",
      `${toNode} drop`,
    ]),
    // IPVS routes a container's packet without its source address, and so bypasses the policy rule. A changed mark
    // makes the kernel route the packet again.
    ...chain("reroute", "route hook output priority -150", [`${toNode} ${TOGGLE_MARK}`]),
    ...chain("restore_mark", "filter hook output priority -149", [`${toNode} ${TOGGLE_MARK}`]),
    ...buildReadyCommands(
      ENCRYPTION_TABLE,
      cluster.overlays.map(({ name }) => name),
    ),
  ];
}
