import { type Family, formatIp, parseIp } from "../lib/address.ts";
import { buildClosedCommands } from "./closed.ts";
import type { Overlay } from "./cluster.ts";
import { ADDRESS_TYPE, addChain, addSet, ISOLATION_TABLE, listBridges, listRanges } from "./filter-commands.ts";

export { ISOLATION_TABLE };

/** The DNS server's listen addresses, inherited from DC/OS. */
const DNS = {
  4: ["198.51.100.1", "198.51.100.2", "198.51.100.3"],
  6: ["fd01:d::c633:6401", "fd01:d::c633:6402", "fd01:d::c633:6403"],
} as const;

/** The host services that the containers of isolated and internal overlays can use. */
const HOST_ACCESS_RULES = [
  "ct state established,related accept",
  "ct status dnat accept",
  // Containers need neighbor discovery (RFC 4861) to resolve the gateway's MAC address.
  "icmpv6 type { nd-router-solicit, nd-neighbor-solicit, nd-neighbor-advert } accept",
  "icmp type echo-request iifname . ip daddr @own4 accept",
  "icmpv6 type echo-request iifname . ip6 daddr @own6 accept",
  "ip daddr @dns4 meta l4proto { tcp, udp } th dport 53 accept",
  "ip6 daddr @dns6 meta l4proto { tcp, udp } th dport 53 accept",
  "goto refuse",
];

/**
 * Returns nft commands that replace the isolation table atomically, or an empty list if no overlay is isolated or
 * closed. A packet needs a fixed number of set lookups, regardless of the number of overlays. `tunnel` is the name of
 * the tunnel device.
 */
export function buildIsolationCommands(overlays: readonly Overlay[], tunnel: string): string[] {
  const specific = [...buildIsolatedCommands(overlays), ...buildClosedCommands(overlays, tunnel)];
  if (specific.length === 0) return [];
  return [
    ...buildIsolationRemoval(),
    `add table inet ${ISOLATION_TABLE}`,
    addSet("bridges", "ifname", false, overlays.flatMap(listBridges)),
    ...([4, 6] as const).flatMap((family) => buildSharedSets(family, overlays)),
    // Reject instead of dropping, so that clients fail immediately.
    ...addChain("refuse", ["reject with icmpx type admin-prohibited"]),
    ...addChain("from_isolated", HOST_ACCESS_RULES),
    ...specific,
  ];
}

/**
 * Returns commands that remove the table. The commands add the table first, because deleting a missing table is an
 * error.
 */
export function buildIsolationRemoval(): string[] {
  return [`add table inet ${ISOLATION_TABLE}`, `delete table inet ${ISOLATION_TABLE}`];
}

function buildSharedSets(family: Family, overlays: readonly Overlay[]): string[] {
  const type = ADDRESS_TYPE[family];
  const own = overlays.flatMap((overlay) =>
    listRanges(family, [overlay]).flatMap((range) => listBridges(overlay).map((bridge) => `${bridge} . ${range}`)),
  );
  const dns = DNS[family].map((address) => formatIp(parseIp(address)));
  return [addSet(`own${family}`, `ifname . ${type}`, true, own), addSet(`dns${family}`, type, false, dns)];
}

/**
 * The originating node filters by ingress bridge, so source address spoofing has no effect. That node can also
 * distinguish VIP and host port traffic from direct access. Isolation also blocks inbound connections from other
 * overlays. Host processes can connect, which allows health checks.
 */
function buildIsolatedCommands(overlays: readonly Overlay[]): string[] {
  const isolated = overlays.filter((overlay) => overlay.isolated);
  if (isolated.length === 0) return [];
  return [
    addSet("isolated_bridges", "ifname", false, isolated.flatMap(listBridges)),
    ...([4, 6] as const).map((family) =>
      addSet(`isolated${family}`, ADDRESS_TYPE[family], true, listRanges(family, isolated)),
    ),
    ...addChain("from_container", [
      "ct state established,related accept",
      "ct status dnat accept",
      "iifname . ip daddr @own4 accept",
      "iifname . ip6 daddr @own6 accept",
      "iifname @isolated_bridges goto refuse",
      "ip daddr @isolated4 goto refuse",
      "ip6 daddr @isolated6 goto refuse",
    ]),
    ...addChain("forward", ["iifname @bridges goto from_container"], "type filter hook forward priority filter - 5"),
    ...addChain(
      "input",
      ["iifname @isolated_bridges goto from_isolated"],
      "type filter hook input priority filter - 5",
    ),
  ];
}
