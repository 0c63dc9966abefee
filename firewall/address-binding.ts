import type { Mac } from "../kernel/kernel.ts";
import { HOOKS } from "../kernel/packet-path/hooks.ts";
import { formatRule } from "../kernel/packet-path/rules/commands.ts";
import {
  ARP_SENDER_ADDRESS,
  ARP_SENDER_MAC,
  DESTINATION,
  ETHER_TYPE,
  ICMPV6_TYPE,
  INPUT_LINK,
  rawField,
  SOURCE,
  SOURCE_MAC,
} from "../kernel/packet-path/rules/fields.ts";
import {
  accept,
  dispatch,
  drop,
  goto,
  inSet,
  is,
  isAnyOf,
  isNoneOf,
  isNot,
  notInSet,
} from "../kernel/packet-path/rules/statements.ts";
import { formatIp, type Ip, parsePrefix } from "../lib/address.ts";
import type { FirewallChain, FirewallElement, FirewallEntry, FirewallTable } from "./commands.ts";
import { digest, type Owner } from "./owner.ts";

/** The target address of a neighbor advertisement (RFC 4861 section 4.4). nft 1.0.6 has no name for this field. */
const TARGET = rawField("transport", 8, 16);
const DISCOVERY = ["nd-neighbor-solicit", "nd-neighbor-advert", "mld-listener-report", "mld2-listener-report"] as const;

/** Restricts each bound bridge port to the MAC address and the IP addresses of its container. */
export const ADDRESS_BINDING: FirewallTable = {
  family: "bridge",
  name: "dcos_bind",
  sets: [
    { name: "bound_ports", key: ["ifname"] },
    { name: "macs", key: ["ifname", "ether_addr"] },
    { name: "sources4", key: ["ifname", "ether_addr", "ipv4_addr"] },
    { name: "sources6", key: ["ifname"], data: "verdict", requiredChainPrefix: "ipv6-" },
  ],
  listChains: () => [
    {
      // Link-local addresses serve only neighbor discovery, because other rules know containers by their own addresses.
      name: "link_local",
      rules: [[isAnyOf(ICMPV6_TYPE, DISCOVERY), accept], [drop]],
    },
    {
      name: "from_port",
      rules: [
        [notInSet([INPUT_LINK, SOURCE_MAC], "macs"), drop],
        // The EtherType shows a VLAN tag, whereas the matches below would look behind it.
        [isNoneOf(ETHER_TYPE, ["ip", "ip6", "arp"]), drop],
        [inSet([INPUT_LINK, ARP_SENDER_MAC, ARP_SENDER_ADDRESS], "sources4"), accept],
        [is(ETHER_TYPE, "ip6"), dispatch([INPUT_LINK], "sources6")],
        [drop],
      ],
    },
    {
      name: "prerouting",
      hook: HOOKS.addressBinding.prerouting,
      rules: [
        // Most packets need only this lookup.
        [is(ETHER_TYPE, "ip"), inSet([INPUT_LINK, SOURCE_MAC, SOURCE[4]], "sources4"), accept],
        [inSet([INPUT_LINK], "bound_ports"), goto("from_port")],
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
  const isForeignTarget = [...addresses, linkLocal].map(({ value }) => isNot(TARGET, value));
  const rules = [
    [is(ICMPV6_TYPE, "nd-neighbor-advert"), ...isForeignTarget, drop],
    [is(SOURCE[6], linkLocal), goto("link_local")],
    ...addresses.flatMap((ip) => [
      [is(SOURCE[6], ip), isNot(DESTINATION[6], parsePrefix("fe80::/10")), accept],
      [is(SOURCE[6], ip), goto("link_local")],
    ]),
    [drop],
  ];
  return { name: `ipv6-${digest(rules.map(formatRule).join())}`, rules };
}

/** Returns the address that Linux derives from a MAC address by default (RFC 4291 appendix A). */
function linkLocalAddress(mac: Mac): Ip {
  const digits = mac.replaceAll(":", "");
  return { family: 6, value: BigInt(`0xfe80000000000000${digits.slice(0, 6)}fffe${digits.slice(6)}`) ^ (1n << 57n) };
}
