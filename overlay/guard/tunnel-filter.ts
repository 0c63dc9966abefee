import type { Cluster } from "../../cluster/networks/cluster.ts";
import { buildRawChain, buildRawObjects, type RawRules } from "../../kernel/packet-path/raw-rules.ts";
import { FAMILIES, formatIp, formatPrefix, hostPrefix, type Ip, type Prefix } from "../../lib/address.ts";
import { ADDRESS_TYPE, buildChain } from "../filter-commands.ts";

export const TUNNEL_TABLE = "dcos_tunnel";
export const DROPPED_SETS = { 4: "dropped4", 6: "dropped6" } as const;
const SOURCE_SETS = { 4: "sources4", 6: "sources6" } as const;
/** The number of recently dropped source addresses that the kernel remembers for each family. */
const MAX_DROPPED = 64;
const DROPPED_TIMEOUT = "2m";
/** The VXLAN network identifier, which follows the UDP header and four bytes of flags (RFC 7348 section 5). */
export const VXLAN_VNI = "@th,96,24";
const HEADER = { 4: "ip", 6: "ip6" } as const;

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
export function buildTunnelFilter({ port, vni, sources, isStrict, untracked, guest }: TunnelFilter): string[] {
  const table = `inet ${TUNNEL_TABLE}`;
  const chain = (name: string, rules: readonly string[], hook?: string) => buildChain(table, name, rules, hook);
  // Every packet passes a base chain, so the filter has a single rule in each.
  const hook = (name: string, target: string) =>
    chain(name, [`udp dport ${port} goto ${target}`], `type filter hook ${name} priority filter - 10`);
  const rawHook = (name: "prerouting" | "output", target: string) =>
    buildRawChain(TUNNEL_TABLE, name, [...(guest?.hooked ?? []), `udp dport ${port} goto ${target}`]);
  const exempt = (ownEnd: "saddr" | "daddr", peerEnd: "saddr" | "daddr") =>
    FAMILIES.flatMap((family) => {
      const own = [...new Set(untracked?.filter((ip) => ip.family === family).map(formatIp))].sort();
      const [header, members] = [HEADER[family], SOURCE_SETS[family]];
      const match = `${header} ${ownEnd} { ${own.join(", ")} } ${header} ${peerEnd} @${members} ${VXLAN_VNI} ${vni}`;
      return own.length === 0 ? [] : `${match} notrack accept`;
    });
  const sets = FAMILIES.flatMap((family) => {
    const type = `type ${ADDRESS_TYPE[family]}`;
    const elements = [...new Set(sources.filter(({ ip }) => ip.family === family).map(formatPrefix))].sort();
    const content = elements.length === 0 ? "" : `elements = { ${elements.join(", ")} } ; `;
    const limits = `timeout ${DROPPED_TIMEOUT} ; size ${MAX_DROPPED}`;
    return [
      `add set ${table} ${SOURCE_SETS[family]} { ${type} ; flags interval ; auto-merge ; ${content}}`,
      `add set ${table} ${DROPPED_SETS[family]} { ${type} ; flags dynamic,timeout ; ${limits} ; }`,
    ];
  });
  return [
    ...sets,
    ...(guest === undefined ? [] : buildRawObjects(TUNNEL_TABLE, guest)),
    ...chain("vxlan", [
      ...FAMILIES.map((family) => `${HEADER[family]} saddr @${SOURCE_SETS[family]} accept`),
      // An IPv6 fragment that is too short to show the identifier does not match, and is judged by its source.
      `${VXLAN_VNI} != ${vni} accept`,
      // The verdict has its own rule, because a rule ends early if its set is full.
      ...FAMILIES.map((family) => `update @${DROPPED_SETS[family]} { ${HEADER[family]} saddr }`),
      "drop",
    ]),
    // After masquerading, a local container's packets would look like this member's own.
    ...chain(
      "forwarded",
      FAMILIES.map((family) => `${HEADER[family]} daddr @${SOURCE_SETS[family]} goto vxlan`),
    ),
    ...chain("arriving", [...exempt("daddr", "saddr"), "fib daddr type != unicast goto vxlan", "goto forwarded"]),
    ...(isStrict ? [...hook("input", "vxlan"), ...hook("forward", "forwarded")] : []),
    ...(isStrict && untracked === undefined ? [] : rawHook("prerouting", "arriving")),
    ...(untracked === undefined
      ? []
      : [...chain("leaving", exempt("saddr", "daddr")), ...rawHook("output", "leaving")]),
  ];
}
