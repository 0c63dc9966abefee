/**
 * The nft definition of the `links` set used by {@link MASQUERADE_RULES}. Each element pairs an interface with itself.
 */
export const LINKS_SET = "type iface_index . iface_index ; flags dynamic ; size 65535 ;";

/** An nftables rule. Its name is stored as the rule's comment. */
export interface MasqueradeRule {
  readonly name: string;
  readonly text: string;
}

/**
 * Postrouting NAT rules for load-balanced connections. The rules masquerade a connection if its replies could bypass
 * this node. By rule name, the cases are:
 * - `host`: a local process selected its source address before the backend was known.
 * - `link`, `turned`: the packet leaves through its input interface (hairpin), toward the client itself or a neighbor
 *   on its bridge. nft cannot compare interfaces, so the rules add `iif . iif` to a set and look up `iif . oif`.
 * - `bridged`: with net.bridge.bridge-nf-call-iptables, which Docker enables, a hairpin packet has no input interface.
 */
export const MASQUERADE_RULES: readonly MasqueradeRule[] = [
  { name: "loopback", text: 'oifname "lo" return' },
  { name: "host", text: "fib saddr type local masquerade" },
  { name: "link", text: "add @links { iif . iif }" },
  { name: "turned", text: "iif . oif @links masquerade" },
  { name: "bridged", text: "iif 0 masquerade" },
];

/**
 * Returns the input NAT statement for load-balanced UDP flows to a process on this node. It makes the node the client.
 * Many servers that listen on all addresses, including the userland proxy before Docker 28, let the kernel select the
 * source of a reply. A reply to a container would then come from its bridge's address, and would not match the flow.
 */
export function buildLocalUdpNat(family: "ip" | "ip6"): string {
  return `meta l4proto udp snat ${family} to ${family} daddr`;
}
