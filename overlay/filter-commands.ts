import type { Overlay } from "../cluster/networks/cluster.ts";
import { bridgeName, overlayRange } from "../cluster/networks/subnet.ts";
import { FAMILIES, type Family, formatPrefix, type Prefix } from "../lib/address.ts";

/** The overlay's nftables table. dcos-net owns all of its contents. */
export const ISOLATION_TABLE = "dcos_overlay";

export const ADDRESS_TYPE = { 4: "ipv4_addr", 6: "ipv6_addr" } as const;

/** Returns the quoted names of an overlay's two bridges: the Mesos and CNI bridge, and the Docker bridge. */
export function listBridges({ name }: Overlay): string[] {
  return [bridgeName("m", name), bridgeName("d", name)].map((bridge) => `"${bridge}"`);
}

export interface FilteredOverlay extends Overlay {
  /** The parts of the ranges that belong to the overlay; the rules treat the rest as external. Defaults to all. */
  readonly claimed?: readonly Prefix[];
}

/** Returns the overlays' addresses as elements of an interval set. */
export function listRanges(family: Family, overlays: readonly FilteredOverlay[]): string[] {
  return overlays
    .flatMap((overlay) => overlay.claimed ?? overlayRange(overlay, family)?.subnet ?? [])
    .filter(({ ip }) => ip.family === family)
    .map(formatPrefix);
}

export function addSet(name: string, type: string, interval: boolean, elements: readonly string[]): string {
  const flags = interval ? "flags interval ; " : "";
  const content = elements.length === 0 ? "" : `elements = { ${elements.join(", ")} } ; `;
  return `add set inet ${ISOLATION_TABLE} ${name} { type ${type} ; ${flags}${content}}`;
}

/** Returns the commands that add a chain with its rules to `FAMILY TABLE`. `hook` makes it a base chain. */
export function buildChain(table: string, name: string, rules: readonly string[], hook?: string): string[] {
  const chain = `${table} ${name}`;
  return [
    `add chain ${chain}${hook === undefined ? "" : ` { ${hook} ; policy accept ; }`}`,
    ...rules.map((rule) => `add rule ${chain} ${rule}`),
  ];
}

/** Like {@link buildChain}, for the overlay's table. */
export function addChain(name: string, rules: readonly string[], hook?: string): string[] {
  return buildChain(`inet ${ISOLATION_TABLE}`, name, rules, hook);
}

/**
 * Returns a rule for each address family. In `rule`, `IP` stands for the family's keyword and `#` for its number, as in
 * `IP daddr @own#`.
 */
export function perFamily(rule: string): string[] {
  return FAMILIES.map((family) => forAddressFamily(rule, family));
}

/** Like {@link perFamily}, for one address family. */
export function forAddressFamily(rule: string, family: Family): string {
  return rule.replaceAll("IP", family === 4 ? "ip" : "ip6").replaceAll("#", String(family));
}

/**
 * Where a packet has the client and the server of its connection. Both directions are filtered, so that a change of the
 * rules also ends open connections. The filter hooks run between DNAT and SNAT, where the addresses in a packet are
 * those of the real client and the real server.
 */
export interface Direction {
  readonly name: "request" | "reply";
  readonly clientLink: string;
  readonly client: string;
  readonly server: string;
  /** The server's address, protocol and port. */
  readonly service: string;
}

export const REQUEST: Direction = {
  name: "request",
  clientLink: "iifname",
  client: "IP saddr",
  server: "IP daddr",
  service: "IP daddr . meta l4proto . th dport",
};

export const REPLY: Direction = {
  name: "reply",
  clientLink: "oifname",
  client: "IP daddr",
  server: "IP saddr",
  service: "IP saddr . meta l4proto . th sport",
};

/**
 * Returns the rules that apply `verdict` to connections whose client addressed a virtual IP. nft needs the protocol to
 * determine the type of the original port.
 */
export function matchVip(verdict: string): string[] {
  return ["tcp", "udp"].flatMap((protocol) =>
    perFamily(`meta l4proto ${protocol} ct original IP daddr . meta l4proto . ct original proto-dst @vips# ${verdict}`),
  );
}

/**
 * Matches a TCP connection that conntrack first saw in mid-stream. Conntrack takes the first sender for the client, so
 * a forbidden connection could pass as a permitted one in the opposite direction.
 */
export const MID_STREAM = "ct state new tcp flags & (syn | ack) != syn";

export const ACCEPT_ICMP_ERRORS = "ct state related meta l4proto { icmp, icmpv6 } accept";
