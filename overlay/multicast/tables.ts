import { MULTICAST_PORT_PREFIX } from "../../firewall/agent-ports.ts";
import { formatIp, formatPrefix, type Prefix } from "../../lib/address.ts";
import { buildChain } from "../filter-commands.ts";
import { VXLAN_VNI } from "../guard/tunnel-filter.ts";
import { MULTICAST_TABLE } from "./model.ts";
import type { CarriedNetwork } from "./networks.ts";
import { COPY_TTL } from "./ports.ts";

/** The ports that have exceeded the limit in the last two minutes. */
export const LIMITED_SET = "limited";
/** Bounds the bytes too, because br_netfilter reassembles a fragmented datagram, which then counts as one packet. */
const BYTES_PER_PACKET = 1500;
const MAX_DATAGRAM_BYTES = 65_536;

/**
 * Returns the table that decides which frames leave through a port. It follows br_netfilter's forward hook, so the
 * limit counts only what the policies admit. `gateways` are this host's addresses on the networks' bridges.
 */
export function buildSenderTable(
  networks: readonly CarriedNetwork[],
  gateways: readonly Prefix[],
  packetsPerSecond: number,
): string[] {
  if (networks.length === 0) return [];
  const table = `bridge ${MULTICAST_TABLE}`;
  const chain = (name: string, rules: readonly string[], hook?: string) => buildChain(table, name, rules, hook);
  const limits = [
    `${packetsPerSecond}/second burst ${packetsPerSecond} packets`,
    `${packetsPerSecond * BYTES_PER_PACKET} bytes/second burst ${MAX_DATAGRAM_BYTES} bytes`,
  ];
  return [
    `add set ${table} ${LIMITED_SET} { type ifname ; flags dynamic,timeout ; timeout 2m ; }`,
    ...chain("excess", [`update @${LIMITED_SET} { oifname }`, "drop"]),
    ...networks.flatMap((network) => [
      ...chain(
        `limit_${network.vni}`,
        limits.map((limit) => `limit rate over ${limit} goto excess`),
      ),
      ...chain(`network_${network.vni}`, [
        ...network.subnets.map((subnet) => `${matchCopied(subnet, network)} goto limit_${network.vni}`),
        "drop",
      ]),
    ]),
    ...chain("copy", [
      // Each bridge tracks its own group members and resolves its own neighbors.
      "ip protocol igmp drop",
      "ip6 daddr ff02::1:ff00:0/104 drop",
      "icmpv6 type nd-neighbor-advert drop",
      ...gateways.map(({ ip }) => `${ip.family === 4 ? "ip" : "ip6"} saddr ${formatIp(ip)} drop`),
      // The port would discard a full-sized subnet broadcast with the DF flag, instead of fragmenting the outer packet.
      "ip frag-off 0x4000 ip frag-off set 0",
      `oifname vmap { ${networks.map(({ port, vni }) => `"${port}" : goto network_${vni}`).join(", ")} }`,
      "drop",
    ]),
    ...chain(
      "postrouting",
      [`oifname "${MULTICAST_PORT_PREFIX}*" goto copy`],
      "type filter hook postrouting priority 0",
    ),
  ];
}

/** Omits link-local sources, because no reply could reach them from another node. */
function matchCopied(subnet: Prefix, { broadcast }: CarriedNetwork): string {
  if (subnet.ip.family === 6) return `ip6 saddr ${formatPrefix(subnet)} ip6 daddr ff00::/8`;
  const destinations = ["224.0.0.0/4", "255.255.255.255", ...(broadcast === undefined ? [] : [formatIp(broadcast)])];
  return `ip saddr ${formatPrefix(subnet)} ip daddr { ${destinations.join(", ")} }`;
}

/** Returns the table that accepts copies only from the kernels of other nodes, and only through a tunnel. */
export function buildReceiverTable(
  networks: readonly CarriedNetwork[],
  udpPort: number,
  tunnels: readonly string[],
): string[] {
  if (networks.length === 0) return [];
  const table = `inet ${MULTICAST_TABLE}`;
  const isCopy = `udp dport ${udpPort} ${VXLAN_VNI} { ${networks.map(({ vni }) => vni).join(", ")} }`;
  return [
    ...buildChain(table, "copy", [...tunnels.map((name) => `iifname "${name}" ip ttl ${COPY_TTL} accept`), "drop"]),
    ...buildChain(table, "input", [`${isCopy} goto copy`], "type filter hook input priority filter - 10"),
  ];
}
