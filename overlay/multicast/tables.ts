import { MULTICAST_PORT_PREFIX } from "../../firewall/agent-ports.ts";
import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { IPV4_PROTOCOL, IPV4_TTL, PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import { exceedsRate, gotoByValue, updateSet } from "../../kernel/packet-path/rules/agent-statements.ts";
import { buildChain } from "../../kernel/packet-path/rules/commands.ts";
import { DESTINATION, ICMPV6_TYPE, INPUT_LINK, OUTPUT_LINK, SOURCE } from "../../kernel/packet-path/rules/fields.ts";
import { addSet } from "../../kernel/packet-path/rules/sets.ts";
import { accept, drop, goto, hasAddress, is, isAnyOf } from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../../kernel/packet-path/rules/syntax.ts";
import { type Prefix, parseIp, parsePrefix } from "../../lib/address.ts";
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
): Command[] {
  if (networks.length === 0) return [];
  const table: Table = { family: "bridge", name: MULTICAST_TABLE };
  const limits = [
    exceedsRate("packets", packetsPerSecond, packetsPerSecond),
    exceedsRate("bytes", packetsPerSecond * BYTES_PER_PACKET, MAX_DATAGRAM_BYTES),
  ];
  const toPorts = [is(OUTPUT_LINK, `${MULTICAST_PORT_PREFIX}*`), goto("copy")];
  return [
    addSet(table, { name: LIMITED_SET, key: ["ifname"], dynamic: { timeoutSeconds: 120 } }),
    ...buildChain(table, "excess", [[updateSet([OUTPUT_LINK], LIMITED_SET)], [drop]]),
    ...networks.flatMap((network) => [
      ...buildChain(
        table,
        `limit_${network.vni}`,
        limits.map((limit) => [limit, goto("excess")]),
      ),
      ...buildChain(table, `network_${network.vni}`, [
        ...network.subnets.map((subnet) => [...matchCopied(subnet, network), goto(`limit_${network.vni}`)]),
        [drop],
      ]),
    ]),
    ...buildChain(table, "copy", [
      // Each bridge tracks its own group members and resolves its own neighbors.
      [is(IPV4_PROTOCOL, "igmp"), drop],
      [is(DESTINATION[6], parsePrefix("ff02::1:ff00:0/104")), drop],
      [is(ICMPV6_TYPE, "nd-neighbor-advert"), drop],
      ...gateways.map(({ ip }) => [hasAddress(SOURCE, ip), drop]),
      [
        gotoByValue(
          OUTPUT_LINK,
          networks.map(({ port, vni }) => [port, `network_${vni}`]),
        ),
      ],
      [drop],
    ]),
    ...buildChain(table, "postrouting", [toPorts], HOOKS.multicastSender.postrouting),
  ];
}

/** Omits link-local sources, because no reply could reach them from another node. */
function matchCopied(subnet: Prefix, { broadcast }: CarriedNetwork): Rule {
  if (subnet.ip.family === 6) return [is(SOURCE[6], subnet), is(DESTINATION[6], parsePrefix("ff00::/8"))];
  const destinations = [parsePrefix("224.0.0.0/4"), parseIp("255.255.255.255"), ...(broadcast ? [broadcast] : [])];
  return [is(SOURCE[4], subnet), isAnyOf(DESTINATION[4], destinations)];
}

/** Returns the table that accepts copies only from the kernels of other nodes, and only through a tunnel. */
export function buildReceiverTable(
  networks: readonly CarriedNetwork[],
  udpPort: number,
  tunnels: readonly string[],
): Command[] {
  if (networks.length === 0) return [];
  const table: Table = { family: "inet", name: MULTICAST_TABLE };
  const identifiers = networks.map(({ vni }) => vni);
  const isCopy = [is(PORTS.udp.destination, udpPort), isAnyOf(VXLAN_VNI, identifiers)];
  const accepted = tunnels.map((name) => [is(INPUT_LINK, name), is(IPV4_TTL, COPY_TTL), accept]);
  return [
    ...buildChain(table, "copy", [...accepted, [drop]]),
    ...buildChain(table, "input", [[...isCopy, goto("copy")]], HOOKS.multicastReceiver.input),
  ];
}
