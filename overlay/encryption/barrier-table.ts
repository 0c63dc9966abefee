import type { Cluster, ClusterNode } from "../../cluster/networks/cluster.ts";
import { listRanges } from "../../cluster/networks/ranges.ts";
import { FAMILIES, type Family, formatPrefix, type Prefix } from "../../lib/address.ts";
import { ADDRESS_TYPE, forAddressFamily, perFamily } from "../filter-commands.ts";
import { buildReadyCommands } from "../guard/ready.ts";
import { ENCRYPTION_TABLE } from "./model.ts";
import { listTunneledAddresses, listTunnelRanges } from "./routing.ts";

/** Any bit would do, because the next chain restores it. */
const TOGGLE_MARK = "meta mark set meta mark ^ 0x100000";
/** Up to this number of elements, one rule per element costs less per packet than a set lookup. */
const MAX_COMPARISONS = 3;

export interface BarrierHost {
  readonly uplinks: readonly string[];
  readonly usesIpvs: boolean;
}

/** Returns the addresses that must never appear on the underlay if encryption is required. */
export function listPrivateRanges({ overlays }: Cluster, self: ClusterNode): Prefix[] {
  return [...listRanges(overlays), ...listTunnelRanges(self)];
}

/**
 * Returns the contents of the table that lets containers start if encryption is required. A saved ruleset can restore
 * the table at boot, before the agent has added routes and traffic filters, so the table also drops plaintext itself.
 */
export function buildBarrierTable(cluster: Cluster, self: ClusterNode, { uplinks, usesIpvs }: BarrierHost): string[] {
  const table = `inet ${ENCRYPTION_TABLE}`;
  const set = (name: string, definition: string, elements: readonly string[]) => [
    `add set ${table} ${name} { type ${definition}; }`,
    ...(elements.length === 0 ? [] : [`add element ${table} ${name} { ${elements.join(", ")} }`]),
  ];
  const addressSet = (name: string, family: Family, prefixes: readonly Prefix[]) =>
    set(`${name}${family}`, `${ADDRESS_TYPE[family]}; flags interval`, formatFamily(prefixes, family));
  const addRules = (name: string, rules: readonly string[]) => rules.map((rule) => `add rule ${table} ${name} ${rule}`);
  const chain = (name: string, hook: string, rules: readonly string[]) => [
    `add chain ${table} ${name} { type ${hook}; }`,
    ...addRules(name, rules),
  ];
  const links = [...new Set(uplinks)].map((name) => JSON.stringify(name));
  // Every packet passes these hooks before and after encryption, so match its link only once.
  const uplinkChain = (name: string, hook: string, link: "iifname" | "oifname", rules: readonly string[]) => [
    `add chain ${table} ${name}_uplink`,
    ...addRules(`${name}_uplink`, rules),
    ...chain(
      name,
      hook,
      listOperands("uplinks", links).map((operand) => `${link} ${operand} goto ${name}_uplink`),
    ),
  ];
  const nodes = cluster.nodes.flatMap((node) => (node.name === self.name ? [] : listTunneledAddresses(node)));
  const ranges = listPrivateRanges(cluster, self);
  const dropPrivate = (matches: readonly string[]) => {
    const forFamily = (family: Family) =>
      listOperands(`private${family}`, formatFamily(ranges, family)).flatMap((operand) =>
        matches.map((match) => `${forAddressFamily(match, family).replace(`@private${family}`, operand)} drop`),
      );
    // The encrypted packets themselves pass these rules, and usually use IPv4.
    return [...forFamily(4), "meta nfproto ipv4 accept", ...forFamily(6)];
  };
  const toPrivate = "IP daddr @private#";
  const toNode = "IP saddr @private# IP daddr @nodes#";
  // IPVS routes a container's packet without its source address, and so bypasses the policy rule. A changed mark makes
  // the kernel route the packet again. Without these chains, the outbound chain drops the packet.
  const rerouteChains = [
    ...chain("reroute", "route hook output priority -150", perFamily(`${toNode} ${TOGGLE_MARK}`)),
    ...chain("restore_mark", "filter hook output priority -149", perFamily(`${toNode} ${TOGGLE_MARK}`)),
  ];
  return [
    ...set("uplinks", "ifname", links),
    ...FAMILIES.flatMap((family) => [...addressSet("private", family, ranges), ...addressSet("nodes", family, nodes)]),
    ...uplinkChain("inbound", "filter hook prerouting priority -300", "iifname", dropPrivate([toPrivate])),
    // This chain runs before masquerading hides the container's address.
    ...uplinkChain("outbound", "filter hook postrouting priority 90", "oifname", dropPrivate([toPrivate, toNode])),
    ...(usesIpvs ? rerouteChains : []),
    ...buildReadyCommands(
      ENCRYPTION_TABLE,
      cluster.overlays.map(({ name }) => name),
    ),
  ];
}

/** Returns the operands that match the set's elements, for one rule each. */
function listOperands(set: string, elements: readonly string[]): readonly string[] {
  return elements.length > MAX_COMPARISONS ? [`@${set}`] : elements;
}

function formatFamily(prefixes: readonly Prefix[], family: Family): string[] {
  return [...new Set(prefixes.filter(({ ip }) => ip.family === family).map(formatPrefix))];
}
