import { type Family, formatIp, formatPrefix, type Prefix, parseIp } from "../lib/address.ts";
import type { Overlay } from "./cluster.ts";
import { bridgeName, overlayRange } from "./subnet.ts";

/** The overlay's nftables table. dcos-net owns all of its contents. */
export const ISOLATION_TABLE = "dcos_overlay";

/** The DNS server's listen addresses, inherited from DC/OS. */
const DNS = {
  4: ["198.51.100.1", "198.51.100.2", "198.51.100.3"],
  6: ["fd01:d::c633:6401", "fd01:d::c633:6402", "fd01:d::c633:6403"],
} as const;

/**
 * Returns nft commands that replace the isolation table atomically, or an empty list if no overlay is isolated.
 * The originating node filters by ingress bridge, so source address spoofing has no effect. That node can also
 * distinguish VIP and host port traffic from direct access. Replies are accepted first. A container packet needs a
 * fixed number of set lookups, regardless of the number of overlays. Any other packet needs one lookup.
 * Isolation also blocks inbound connections from other overlays. Host processes can connect, which allows health
 * checks.
 */
export function buildIsolationCommands(overlays: readonly Overlay[]): string[] {
  const isolated = overlays.filter((overlay) => overlay.isolated);
  if (isolated.length === 0) return [];
  const bridges = overlays.flatMap(bridgesOf);
  return [
    ...buildIsolationRemoval(),
    `add table inet ${ISOLATION_TABLE}`,
    set("bridges", "ifname", false, bridges.map(quote)),
    set("isolated_bridges", "ifname", false, isolated.flatMap(bridgesOf).map(quote)),
    ...([4, 6] as const).flatMap((family) => buildFamilySets(family, overlays, isolated)),
    chain("forward", "{ type filter hook forward priority filter - 5 ; policy accept ; }"),
    chain("input", "{ type filter hook input priority filter - 5 ; policy accept ; }"),
    chain("from_container"),
    chain("from_isolated"),
    chain("refuse"),
    rule("forward", "iifname @bridges goto from_container"),
    rule("from_container", "ct state established,related accept"),
    rule("from_container", "ct status dnat accept"),
    rule("from_container", "iifname . ip daddr @own4 accept"),
    rule("from_container", "iifname . ip6 daddr @own6 accept"),
    rule("from_container", "iifname @isolated_bridges goto refuse"),
    rule("from_container", "ip daddr @isolated4 goto refuse"),
    rule("from_container", "ip6 daddr @isolated6 goto refuse"),
    rule("input", "iifname @isolated_bridges goto from_isolated"),
    rule("from_isolated", "ct state established,related accept"),
    rule("from_isolated", "ct status dnat accept"),
    // Containers need neighbor discovery (RFC 4861) to resolve the gateway's MAC address.
    rule("from_isolated", "icmpv6 type { nd-router-solicit, nd-neighbor-solicit, nd-neighbor-advert } accept"),
    rule("from_isolated", "icmp type echo-request iifname . ip daddr @own4 accept"),
    rule("from_isolated", "icmpv6 type echo-request iifname . ip6 daddr @own6 accept"),
    rule("from_isolated", "ip daddr @dns4 meta l4proto { tcp, udp } th dport 53 accept"),
    rule("from_isolated", "ip6 daddr @dns6 meta l4proto { tcp, udp } th dport 53 accept"),
    rule("from_isolated", "goto refuse"),
    // Reject instead of dropping, so that clients fail immediately.
    rule("refuse", "reject with icmpx type admin-prohibited"),
  ];
}

/**
 * Returns commands that remove the table. The commands add the table first, because deleting a missing table is an
 * error.
 */
export function buildIsolationRemoval(): string[] {
  return [`add table inet ${ISOLATION_TABLE}`, `delete table inet ${ISOLATION_TABLE}`];
}

/** Returns the names of an overlay's two bridges: the Mesos and CNI bridge, and the Docker bridge. */
function bridgesOf(overlay: Overlay): string[] {
  return [bridgeName("m", overlay.name), bridgeName("d", overlay.name)];
}

function buildFamilySets(family: Family, overlays: readonly Overlay[], isolated: readonly Overlay[]): string[] {
  const type = family === 4 ? "ipv4_addr" : "ipv6_addr";
  const own = overlays.flatMap((overlay) =>
    subnets(family, [overlay]).flatMap((subnet) =>
      bridgesOf(overlay).map((bridge) => `${quote(bridge)} . ${formatPrefix(subnet)}`),
    ),
  );
  const dns = DNS[family].map((address) => formatIp(parseIp(address)));
  return [
    set(`own${family}`, `ifname . ${type}`, true, own),
    set(`isolated${family}`, type, true, subnets(family, isolated).map(formatPrefix)),
    set(`dns${family}`, type, false, dns),
  ];
}

function subnets(family: Family, overlays: readonly Overlay[]): Prefix[] {
  return overlays.flatMap((overlay) => overlayRange(overlay, family)?.subnet ?? []);
}

function set(name: string, type: string, interval: boolean, elements: readonly string[]): string {
  const flags = interval ? "flags interval ; " : "";
  const content = elements.length === 0 ? "" : `elements = { ${elements.join(", ")} } ; `;
  return `add set inet ${ISOLATION_TABLE} ${name} { type ${type} ; ${flags}${content}}`;
}

function chain(name: string, hook = ""): string {
  return `add chain inet ${ISOLATION_TABLE} ${name} ${hook}`.trimEnd();
}

function rule(chainName: string, text: string): string {
  return `add rule inet ${ISOLATION_TABLE} ${chainName} ${text}`;
}

function quote(name: string): string {
  return `"${name}"`;
}
