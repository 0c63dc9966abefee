import type { Cluster, ClusterNode } from "../../cluster/networks/cluster.ts";
import { listRanges } from "../../cluster/networks/ranges.ts";
import { HOOKS, type Hook } from "../../kernel/packet-path/hooks.ts";
import { MARKS } from "../../kernel/packet-path/identifiers.ts";
import { ADDRESS_FAMILY } from "../../kernel/packet-path/rules/agent-fields.ts";
import { hasMark } from "../../kernel/packet-path/rules/agent-statements.ts";
import { buildChain } from "../../kernel/packet-path/rules/commands.ts";
import { type Address, DESTINATION, INPUT_LINK, OUTPUT_LINK, SOURCE } from "../../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, addSet, type SetSpec, toKeys } from "../../kernel/packet-path/rules/sets.ts";
import { accept, drop, goto, inSet, is } from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Field, Rule, Statement, Table } from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family, formatPrefix, type Prefix } from "../../lib/address.ts";
import { buildReadyCommands } from "../guard/ready.ts";
import { ENCRYPTION_TABLE } from "./model.ts";
import { listTunneledAddresses, listTunnelRanges } from "./routing.ts";

const TABLE: Table = { family: "inet", name: ENCRYPTION_TABLE };
/** Up to this number of elements, one rule per element costs less per packet than a set lookup. */
const MAX_COMPARISONS = 3;

/** Returns the addresses that must never appear on the underlay if encryption is required. */
export function listPrivateRanges({ overlays }: Cluster, self: ClusterNode): Prefix[] {
  return [...listRanges(overlays), ...listTunnelRanges(self)];
}

/**
 * Returns the contents of the table that lets containers start if encryption is required. A saved ruleset can restore
 * the table at boot, before the agent has added routes and traffic filters, so the table also drops plaintext itself.
 */
export function buildBarrierTable(cluster: Cluster, self: ClusterNode, uplinks: readonly string[]): Command[] {
  const links = [...new Set(uplinks)];
  // Every packet passes these hooks before and after encryption, so match its link only once.
  const buildUplinkChains = (name: string, hook: Hook, link: Field<string>, rules: readonly Rule[]) => [
    ...buildChain(TABLE, `${name}_uplink`, rules),
    ...buildChain(
      TABLE,
      name,
      listMatches("uplinks", links).map((match) => [match(link), goto(`${name}_uplink`)]),
      hook,
    ),
  ];
  const nodes = cluster.nodes.flatMap((node) => (node.name === self.name ? [] : listTunneledAddresses(node)));
  const ranges = listPrivateRanges(cluster, self);
  const dropPrivate = (dropsToNodes: boolean): Rule[] => {
    const forFamily = (family: Family) =>
      listMatches<Address>(`private${family}`, selectFamily(ranges, family)).flatMap((isPrivate) => [
        [isPrivate(DESTINATION[family]), drop],
        ...(dropsToNodes ? [[isPrivate(SOURCE[family]), isToNode(family), drop]] : []),
      ]);
    // A marked packet misses the tunnel if the tunnel lacks its address family.
    const marked = dropsToNodes ? FAMILIES.map((family) => [hasMark(MARKS.tunnel), isToNode(family), drop]) : [];
    // The encrypted packets themselves pass these rules, and usually use IPv4.
    return [...marked, ...forFamily(4), [is(ADDRESS_FAMILY, 4), accept], ...forFamily(6)];
  };
  return [
    addSet(TABLE, { name: "uplinks", key: ["ifname"] }, toKeys(links)),
    ...FAMILIES.flatMap((family) => [addRanges("private", family, ranges), addRanges("nodes", family, nodes)]),
    ...buildUplinkChains("inbound", HOOKS.inboundPlaintext.prerouting, INPUT_LINK, dropPrivate(false)),
    ...buildUplinkChains("outbound", HOOKS.outboundPlaintext.postrouting, OUTPUT_LINK, dropPrivate(true)),
    ...buildReadyCommands(
      ENCRYPTION_TABLE,
      cluster.overlays.map(({ name }) => name),
    ),
  ];
}

function isToNode(family: Family): Statement {
  return inSet([DESTINATION[family]], `nodes${family}`);
}

function addRanges(name: string, family: Family, prefixes: readonly Prefix[]): Command {
  const set: SetSpec = { name: `${name}${family}`, key: [ADDRESS_TYPE[family]], intervals: "disjoint" };
  return addSet(TABLE, set, toKeys(selectFamily(prefixes, family).map(formatPrefix)));
}

/** Returns the matches that together cover the set's elements, for one rule each. */
function listMatches<Value>(set: string, elements: readonly Value[]): ((field: Field<Value>) => Statement)[] {
  if (elements.length > MAX_COMPARISONS) return [(field) => inSet([field], set)];
  return elements.map((element) => (field) => is(field, element));
}

/** Omits duplicates. */
function selectFamily(prefixes: readonly Prefix[], family: Family): Prefix[] {
  const own = prefixes.filter(({ ip }) => ip.family === family);
  return [...new Map(own.map((prefix) => [formatPrefix(prefix), prefix])).values()];
}
