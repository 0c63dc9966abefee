import { FAMILIES } from "../lib/address.ts";
import {
  ACCEPT_ICMP_ERRORS,
  ADDRESS_TYPE,
  addChain,
  addSet,
  type Direction,
  type FilteredOverlay,
  listBridges,
  listRanges,
  MID_STREAM,
  matchVip,
  perFamily,
  REPLY,
  REQUEST,
} from "./filter-commands.ts";

/**
 * Returns the sets and chains that enforce closed and internal overlays, or an empty list if there are none. The rules
 * also use the common sets and chains of overlay/isolation.ts.
 */
export function buildClosedCommands(overlays: readonly FilteredOverlay[]): string[] {
  const closed = overlays.filter((overlay) => overlay.closed === true);
  if (closed.length === 0) return [];
  const internal = closed.filter((overlay) => overlay.internal === true);
  return [
    addSet("closed_bridges", "ifname", false, closed.flatMap(listBridges)),
    addSet("internal_bridges", "ifname", false, internal.flatMap(listBridges)),
    ...FAMILIES.flatMap((family) => [
      addSet(`closed${family}`, ADDRESS_TYPE[family], true, listRanges(family, closed)),
      addSet(`overlays${family}`, ADDRESS_TYPE[family], true, listRanges(family, overlays)),
    ]),
    // An open TCP connection would survive an ICMP error.
    ...addChain("prohibit", ["tcp flags & syn == 0 goto send_reset", "reject with icmpx type admin-prohibited"]),
    ...buildForwardChains(),
    ...buildMasqueradeChain(),
    ...(internal.length === 0 ? [] : buildInternalChains()),
  ];
}

/**
 * The first node on a connection's path decides, because only that node knows the ingress bridge and whether the client
 * used a virtual IP. Packets from the tunnel have therefore been checked already. Host processes and IPVS do not use
 * the forward hook of their own node.
 */
function buildForwardChains(): string[] {
  return [
    ...[REQUEST, REPLY].flatMap(buildDirectionChains),
    ...addChain(
      "closed_forward",
      [
        // With br_netfilter, this hook also sees bridged packets, such as neighbor discovery and multicast.
        "iifname . oifname @same_bridge accept",
        ...perFamily("iifname . IP daddr @own# accept"),
        ...perFamily("iifname @tunnels oifname . IP saddr @own# accept"),
        "ct status dnat accept",
        ACCEPT_ICMP_ERRORS,
        "ct direction reply goto closed_reply",
        `iifname @closed_bridges ${MID_STREAM} goto prohibit`,
        "goto closed_request",
      ],
      "type filter hook forward priority filter - 5",
    ),
  ];
}

function buildDirectionChains(direction: Direction): string[] {
  const { name, clientLink, server } = direction;
  const deny = `deny_${name}`;
  return [
    // IPVS sets no status, and only its replies use this hook.
    ...addChain(deny, [...(direction === REPLY ? matchVip("accept") : []), "goto prohibit"]),
    ...addChain(`from_closed_${name}`, [
      ...perFamily(`${clientLink} . ${server} @own# accept`),
      `${clientLink} @internal_bridges goto ${deny}`,
      ...perFamily(`${server} @overlays# goto ${deny}`),
    ]),
    ...addChain(`closed_${name}`, [
      `${clientLink} @closed_bridges goto from_closed_${name}`,
      `${clientLink} @tunnels accept`,
      ...perFamily(`${server} @closed# goto ${deny}`),
    ]),
  ];
}

/**
 * Gives a connection that enters or leaves a closed overlay the address of the server's gateway, so that replies leave
 * through the interface that received the request. A container on an internal overlay has no other route back, and a
 * container on several overlays would reply through another one. Outside clients of a published port keep their
 * address. The chain runs between the source NAT of virtual IPs (90) and that of host ports (99).
 */
function buildMasqueradeChain(): string[] {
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
      "iifname @tunnels masquerade",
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
    ...addChain("from_internal", [
      ACCEPT_ICMP_ERRORS,
      "ct direction reply accept",
      "jump host_request",
      "goto prohibit",
    ]),
    ...addChain("to_internal", [
      "ct direction reply jump host_reply",
      "ct direction reply goto prohibit",
      `${MID_STREAM} goto prohibit`,
    ]),
    ...addChain(
      "internal_output",
      ["oifname @internal_bridges goto to_internal"],
      "type filter hook output priority filter - 5",
    ),
    // IPVS (99) and its firewall (110) consume their packets first.
    ...addChain(
      "internal_input",
      ["iifname @internal_bridges goto from_internal"],
      "type filter hook input priority 115",
    ),
  ];
}
