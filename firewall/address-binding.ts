import type { Mac } from "../kernel/kernel.ts";
import { formatIp, type Ip } from "../lib/address.ts";
import type { FirewallChain, FirewallElement, FirewallEntry, FirewallTable } from "./commands.ts";
import { digest, type Owner } from "./owner.ts";

/** The target address of a neighbor advertisement (RFC 4861 section 4.4). nft 1.0.6 has no name for this field. */
const TARGET = "@th,64,128";

/** Restricts each bound bridge port to the MAC address and the IP addresses of its container. */
export const ADDRESS_BINDING: FirewallTable = {
  family: "bridge",
  name: "dcos_bind",
  since: "0.3.0",
  sets: [
    { name: "bound_ports", kind: "set", type: "ifname" },
    { name: "macs", kind: "set", type: "ifname . ether_addr" },
    { name: "sources4", kind: "set", type: "ifname . ether_addr . ipv4_addr" },
    { name: "sources6", kind: "map", type: "ifname : verdict", requiredChainPrefix: "ipv6-" },
  ],
  chains: [
    {
      // Link-local addresses serve only neighbor discovery, because other rules know containers by their own addresses.
      name: "link_local",
      rules: [
        "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-report, mld2-listener-report } accept",
        "drop",
      ],
    },
    {
      name: "from_port",
      rules: [
        "iifname . ether saddr != @macs drop",
        // `ether type` shows a VLAN tag, whereas the matches below would look behind it.
        "ether type != { ip, ip6, arp } drop",
        "iifname . arp saddr ether . arp saddr ip @sources4 accept",
        "ether type ip6 iifname vmap @sources6",
        "drop",
      ],
    },
    {
      name: "prerouting",
      hook: "type filter hook prerouting priority -300;",
      rules: [
        // Most packets need only this lookup.
        "ether type ip iifname . ether saddr . ip saddr @sources4 accept",
        "iifname @bound_ports goto from_port",
      ],
    },
  ],
  describe: ({ key: [port] }) => `the address binding of bridge port ${port}`,
};

/** Returns the entry that restricts the host-side veth `port` to the container's addresses. */
export function buildBindingEntry(owner: Owner, port: string, mac: Mac, addresses: readonly Ip[]): FirewallEntry {
  const [v4, v6] = [addresses.filter(({ family }) => family === 4), addresses.filter(({ family }) => family === 6)];
  const chains = v6.length === 0 ? [] : [buildIpv6Chain(v6, linkLocalAddress(mac))];
  const elements: FirewallElement[] = [
    { set: "bound_ports", key: [port], data: [] },
    { set: "macs", key: [port, mac], data: [] },
    ...v4.map((ip) => ({ set: "sources4", key: [port, mac, formatIp(ip)], data: [] })),
    ...chains.map(({ name }) => ({ set: "sources6", key: [port], data: [`goto ${name}`] })),
  ];
  return { table: ADDRESS_BINDING, owner, chains, elements, addresses: [port], conflicts: [] };
}

/** Each container needs its own chain, because nft 1.0.6 cannot look up {@link TARGET} in a set of addresses. */
function buildIpv6Chain(addresses: readonly Ip[], linkLocal: Ip): FirewallChain {
  const isForeignTarget = [...addresses, linkLocal].map(({ value }) => `${TARGET} != 0x${value.toString(16)}`);
  const rules = [
    `icmpv6 type nd-neighbor-advert ${isForeignTarget.join(" ")} drop`,
    `ip6 saddr ${formatIp(linkLocal)} goto link_local`,
    ...addresses.flatMap((ip) => [
      `ip6 saddr ${formatIp(ip)} ip6 daddr != fe80::/10 accept`,
      `ip6 saddr ${formatIp(ip)} goto link_local`,
    ]),
    "drop",
  ];
  return { name: `ipv6-${digest(rules.join())}`, rules };
}

/** Returns the address that Linux derives from a MAC address by default (RFC 4291 appendix A). */
function linkLocalAddress(mac: Mac): Ip {
  const digits = mac.replaceAll(":", "");
  return { family: 6, value: BigInt(`0xfe80000000000000${digits.slice(0, 6)}fffe${digits.slice(6)}`) ^ (1n << 57n) };
}
