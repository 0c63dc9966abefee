import type { Cluster } from "../../cluster/networks/cluster.ts";
import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { buildRawChain, buildRawObjects, type RawRules } from "../../kernel/packet-path/raw-rules.ts";
import { PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import { notrack, updateSet } from "../../kernel/packet-path/rules/agent-statements.ts";
import { buildChain } from "../../kernel/packet-path/rules/commands.ts";
import {
  type AddressField,
  DESTINATION,
  DESTINATION_TYPE,
  rawField,
  SOURCE,
} from "../../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, addSet, toKeys } from "../../kernel/packet-path/rules/sets.ts";
import { accept, drop, goto, inSet, is, isAnyOf, isNot } from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../../kernel/packet-path/rules/syntax.ts";
import {
  FAMILIES,
  type Family,
  formatIp,
  formatPrefix,
  hostPrefix,
  type Ip,
  type Prefix,
  parseIp,
} from "../../lib/address.ts";

export const TUNNEL_TABLE = "dcos_tunnel";
export const DROPPED_SETS = { 4: "dropped4", 6: "dropped6" } as const;
const SOURCE_SETS = { 4: "sources4", 6: "sources6" } as const;
/** The kernel remembers this many recently dropped source addresses for each family. */
const DROPPED_LIMITS = { size: 64, timeoutSeconds: 120 } as const;
/** The VXLAN network identifier, which follows the UDP header and four bytes of flags (RFC 7348 section 5). */
export const VXLAN_VNI = rawField("transport", 12, 3);

export interface TunnelFilter {
  readonly port: number;
  readonly vni: number;
  /** The accepted source addresses. They may overlap. */
  readonly sources: readonly Prefix[];
  /** Also checks packets after NAT, which costs every packet of the host two more chains. */
  readonly isStrict: boolean;
  /** This node's addresses, if the members' packets from and to them are exempt from connection tracking. */
  readonly untracked?: readonly Ip[] | undefined;
  /** Another feature's rules. They need `untracked`, without which the table has no output chain. */
  readonly guest?: RawRules | undefined;
}

export interface TunnelSourceInput {
  readonly cluster: Cluster;
  /** The setting `vxlan_filter`. */
  readonly mode: "auto" | "on" | "off";
  readonly extraSources: readonly Prefix[];
  /** Every address from which a member can send, by node ID. Undefined for a member that does not announce them. */
  readonly announced: ReadonlyMap<string, readonly Ip[] | undefined>;
  /** False if the cluster may have members that this node does not know. */
  readonly isComplete: boolean;
  /** True if a network is isolated or under policy. */
  readonly hasTenants: boolean;
}

/**
 * Returns the addresses from which VXLAN is accepted, or undefined to accept any source. A multi-homed host can send
 * from another address than the one it advertises. Unless tenants must be kept apart, the filter therefore applies only
 * if every member has announced all its addresses.
 */
export function chooseTunnelSources(input: TunnelSourceInput): Prefix[] | undefined {
  const { cluster, mode, announced } = input;
  if (mode === "off" || cluster.overlays.length === 0) return undefined;
  const areAllKnown = input.isComplete && cluster.nodes.every(({ name }) => announced.get(name) !== undefined);
  if (mode === "auto" && !input.hasTenants && !areAllKnown) return undefined;
  const advertised = cluster.nodes.flatMap(({ address, address6 }) => [address, address6 ?? address]);
  const all = [...advertised, ...announced.values().flatMap((addresses) => addresses ?? [])];
  return [...all.map(hostPrefix), ...input.extraSources];
}

/** Returns the contents of the table that drops the tunnel's packets from other sources. Needs no conntrack. */
export function buildTunnelFilter({ port, vni, sources, isStrict, untracked, guest }: TunnelFilter): Command[] {
  const table: Table = { family: "inet", name: TUNNEL_TABLE };
  const isMember = (end: AddressField, family: Family) => inSet([end[family]], SOURCE_SETS[family]);
  // Every packet passes a base chain, so the filter has a single rule in each.
  const enter = (target: string): Rule => [is(PORTS.udp.destination, port), goto(target)];
  const strictChain = (name: "input" | "forward", target: string) =>
    buildChain(table, name, [enter(target)], HOOKS.strictTunnel[name]);
  const rawChain = (name: "prerouting" | "output", target: string) =>
    buildRawChain(table, name, [...(guest?.hooked ?? []), enter(target)]);
  const exempt = (ownEnd: AddressField, peerEnd: AddressField) =>
    FAMILIES.flatMap((family): Rule[] => {
      const own = [...new Set(untracked?.filter((ip) => ip.family === family).map(formatIp))].sort().map(parseIp);
      if (own.length === 0) return [];
      return [[isAnyOf(ownEnd[family], own), isMember(peerEnd, family), is(VXLAN_VNI, vni), notrack, accept]];
    });
  const sets = FAMILIES.flatMap((family) => {
    const key = [ADDRESS_TYPE[family]];
    const members = [...new Set(sources.filter(({ ip }) => ip.family === family).map(formatPrefix))].sort();
    return [
      addSet(table, { name: SOURCE_SETS[family], key, intervals: "merged" }, toKeys(members)),
      addSet(table, { name: DROPPED_SETS[family], key, dynamic: DROPPED_LIMITS }),
    ];
  });
  return [
    ...sets,
    ...(guest === undefined ? [] : buildRawObjects(table, guest)),
    ...buildChain(table, "vxlan", [
      ...FAMILIES.map((family) => [isMember(SOURCE, family), accept]),
      // An IPv6 fragment that is too short to show the identifier does not match, and is judged by its source.
      [isNot(VXLAN_VNI, vni), accept],
      // The verdict has its own rule, because a rule ends early if its set is full.
      ...FAMILIES.map((family) => [updateSet([SOURCE[family]], DROPPED_SETS[family])]),
      [drop],
    ]),
    // After masquerading, a local container's packets would look like this member's own.
    ...buildChain(
      table,
      "forwarded",
      FAMILIES.map((family) => [isMember(DESTINATION, family), goto("vxlan")]),
    ),
    ...buildChain(table, "arriving", [
      ...exempt(DESTINATION, SOURCE),
      [isNot(DESTINATION_TYPE, "unicast"), goto("vxlan")],
      [goto("forwarded")],
    ]),
    ...(isStrict ? [...strictChain("input", "vxlan"), ...strictChain("forward", "forwarded")] : []),
    ...(isStrict && untracked === undefined ? [] : rawChain("prerouting", "arriving")),
    ...(untracked === undefined
      ? []
      : [...buildChain(table, "leaving", exempt(SOURCE, DESTINATION)), ...rawChain("output", "leaving")]),
  ];
}
