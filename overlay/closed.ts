import type { Overlay } from "./cluster.ts";
import { ADDRESS_TYPE, addChain, addSet, listBridges, listRanges } from "./filter-commands.ts";

const FAMILIES = [4, 6] as const;

/**
 * Returns the sets and chains that enforce closed and internal overlays, or an empty list if there are none. The rules
 * also use the sets `bridges`, `own4` and `own6` and the chains `refuse` and `from_isolated` of overlay/isolation.ts.
 */
export function buildClosedCommands(overlays: readonly Overlay[], tunnel: string): string[] {
  const closed = overlays.filter((overlay) => overlay.closed === true);
  if (closed.length === 0) return [];
  const internal = closed.filter((overlay) => overlay.internal === true);
  const loops = closed.flatMap(listBridges).map((bridge) => `${bridge} . ${bridge}`);
  return [
    addSet("closed_bridges", "ifname", false, closed.flatMap(listBridges)),
    addSet("internal_bridges", "ifname", false, internal.flatMap(listBridges)),
    addSet("same_bridge", "ifname . ifname", false, loops),
    ...FAMILIES.flatMap((family) => [
      addSet(`closed${family}`, ADDRESS_TYPE[family], true, listRanges(family, closed)),
      addSet(`overlays${family}`, ADDRESS_TYPE[family], true, listRanges(family, overlays)),
    ]),
    ...buildForwardChains(tunnel),
    ...buildMasqueradeChain(tunnel),
    ...(internal.length === 0 ? [] : buildInternalChains()),
  ];
}

/**
 * The first node on a connection's path decides, because only that node knows the ingress bridge and whether the client
 * used a virtual IP. Packets from the tunnel have therefore been checked already. Host processes and IPVS do not use
 * the forward hook of their own node.
 */
function buildForwardChains(tunnel: string): string[] {
  return [
    ...addChain("from_closed", [
      "iifname . ip daddr @own4 accept",
      "iifname . ip6 daddr @own6 accept",
      // With br_netfilter, this hook also sees bridged packets, such as neighbor discovery and multicast.
      "iifname . oifname @same_bridge accept",
      "iifname @internal_bridges goto refuse",
      "ip daddr @overlays4 goto refuse",
      "ip6 daddr @overlays6 goto refuse",
    ]),
    ...addChain(
      "closed_forward",
      [
        "ct state established,related accept",
        "ct status dnat accept",
        "iifname @closed_bridges goto from_closed",
        `iifname "${tunnel}" accept`,
        "ip daddr @closed4 goto refuse",
        "ip6 daddr @closed6 goto refuse",
      ],
      "type filter hook forward priority filter - 5",
    ),
  ];
}

/**
 * Gives a connection that enters or leaves a closed overlay the address of the server's gateway, so that replies leave
 * through the interface that received the request. A container on an internal overlay has no other route back, and a
 * container on several overlays would reply through another one. Outside clients of a published port keep their
 * address. The chain runs between the source NAT of virtual IPs (90) and that of host ports (99).
 */
function buildMasqueradeChain(tunnel: string): string[] {
  return addChain(
    "closed_postrouting",
    [
      "oifname != @bridges return",
      // Local and bridged packets have no input interface.
      "iif 0 return",
      "oifname . ip saddr @own4 return",
      "oifname . ip6 saddr @own6 return",
      "ip saddr @closed4 masquerade",
      "ip6 saddr @closed6 masquerade",
      "oifname != @closed_bridges return",
      `iifname "${tunnel}" masquerade`,
      "oifname @internal_bridges masquerade",
      "ip saddr @overlays4 masquerade",
      "ip6 saddr @overlays6 masquerade",
    ],
    "type nat hook postrouting priority 95",
  );
}

function buildInternalChains(): string[] {
  return [
    // Translating an address to itself after virtual IPs (-110) keeps host ports (-100) from matching.
    ...addChain(
      "internal_prerouting",
      ["iifname != @internal_bridges return", "dnat ip to ip daddr", "dnat ip6 to ip6 daddr"],
      "type nat hook prerouting priority -105",
    ),
    // With IPVS, virtual IPs are local addresses. IPVS (99) and its firewall (110) consume their packets first.
    ...addChain(
      "internal_input",
      ["iifname @internal_bridges goto from_isolated"],
      "type filter hook input priority 115",
    ),
  ];
}
