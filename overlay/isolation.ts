import type { ClusterNode } from "../cluster/networks/cluster.ts";
import { ICMP_TYPE, PORTS, SOURCE_PORT } from "../kernel/packet-path/rules/agent-fields.ts";
import { resetTcp, restoreDestination } from "../kernel/packet-path/rules/agent-statements.ts";
import { addTable } from "../kernel/packet-path/rules/commands.ts";
import {
  type AddressField,
  DESTINATION,
  DESTINATION_PORT,
  ICMPV6_TYPE,
  INPUT_LINK,
  PROTOCOL,
  SOURCE,
} from "../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, addSet, type SetSpec } from "../kernel/packet-path/rules/sets.ts";
import {
  accept,
  hasAddress,
  hasState,
  hasStatus,
  inSet,
  is,
  isAnyOf,
  jump,
  leaveChain,
} from "../kernel/packet-path/rules/statements.ts";
import type { Command, Rule } from "../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family, formatIp, parseIp } from "../lib/address.ts";
import type { MesosAgentPort } from "../lib/dcos/mesos-agent-port.ts";
import { buildBlockedSets, recordBlocked } from "./blocked-services.ts";
import { buildClosedCommands } from "./closed.ts";
import { buildBackendCommands } from "./encryption/backend-rules.ts";
import {
  addAddressSet,
  addLinkSet,
  defineChain,
  type FilteredOverlay,
  IS_ICMP,
  IS_TCP_OR_UDP,
  ISOLATION_TABLE,
  ifInSet,
  listBridges,
  listRanges,
  matchVip,
  OVERLAY_TABLE,
  REQUEST,
} from "./filter-commands.ts";
import { buildIsolatedCommands, type IsolationOptions } from "./isolated.ts";
import { buildLanCommands, type LanFilter } from "./lan-filter.ts";
import { buildServiceSets } from "./service-sets.ts";

export { ISOLATION_TABLE };

/** The DNS server's listen addresses, inherited from DC/OS. */
const DNS = {
  4: ["198.51.100.1", "198.51.100.2", "198.51.100.3"],
  6: ["fd01:d::c633:6401", "fd01:d::c633:6402", "fd01:d::c633:6403"],
} as const;

/** Accepts the requests that the containers of isolated and internal overlays can send to their node. */
const HOST_REQUEST_RULES: readonly Rule[] = [
  [hasStatus("dnat"), accept],
  // With IPVS, virtual IPs are local addresses.
  ...matchVip(accept),
  // Containers need neighbor discovery (RFC 4861) to resolve the gateway's MAC address.
  [isAnyOf(ICMPV6_TYPE, ["nd-router-solicit", "nd-neighbor-solicit", "nd-neighbor-advert"]), accept],
  [is(ICMP_TYPE, "echo-request"), inSet([INPUT_LINK, DESTINATION[4]], "own4"), accept],
  [is(ICMPV6_TYPE, "echo-request"), inSet([INPUT_LINK, DESTINATION[6]], "own6"), accept],
  ...ifInSet([DESTINATION], "dns", IS_TCP_OR_UDP, is(DESTINATION_PORT, 53), accept),
];

/** Accepts the replies to those requests, and the errors and resets with which the node refuses other packets. */
const HOST_REPLY_RULES: readonly Rule[] = [
  [hasState("related"), accept],
  [hasStatus("dnat"), accept],
  ...matchVip(accept),
  [IS_ICMP, accept],
  ...ifInSet([SOURCE], "dns", IS_TCP_OR_UDP, is(SOURCE_PORT, 53), accept),
];

/** Executors never connect to their gateway, whose address would be mistaken for that of a blocked service. */
const RECORD_EXECUTOR_RULES = [
  ...ifInSet([INPUT_LINK, DESTINATION], "own", leaveChain),
  ...recordBlocked(REQUEST.service),
];

/** Answers a TCP segment with a reset. */
const RESET_RULES: readonly Rule[] = [
  ...(["original", "reply"] as const).flatMap((side) => FAMILIES.map((family) => restoreDestination(family, side))),
  [is(PROTOCOL, "tcp"), resetTcp],
];

/**
 * Returns nft commands that replace the isolation table atomically, or an empty list if the node needs no such
 * table. A packet needs a fixed number of set lookups, regardless of the number of overlays. `tunnels` names the
 * tunnel devices, which need not exist. The sets of overlay/service-sets.ts are created empty.
 */
export function buildIsolationCommands(
  overlays: readonly FilteredOverlay[],
  tunnels: readonly string[],
  nodes: readonly ClusterNode[],
  options: IsolationOptions = {},
  lan?: LanFilter,
): Command[] {
  const table = addTable(OVERLAY_TABLE);
  const claimed = overlays.flatMap((overlay) => overlay.claimed ?? []);
  const general = [
    ...(lan === undefined ? [] : buildLanCommands(lan, claimed)),
    ...(options.isEncrypted ? buildBackendCommands(overlays, options.wireguardPort) : []),
  ];
  const specific = [...buildIsolatedCommands(overlays, nodes), ...buildClosedCommands(overlays)];
  if (specific.length === 0) return general.length === 0 ? [] : [table, ...buildServiceSets(), ...general];
  const restricted = overlays.filter(({ isolated, closed }) => isolated || closed === true);
  const loops = restricted.flatMap(listBridges).map((bridge) => [bridge, bridge]);
  const { nameservers = [], mesosAgent } = options;
  const executors = buildMesosAgentRules(mesosAgent);
  return [
    table,
    addLinkSet("tunnels", tunnels),
    addLinkSet("bridges", overlays.flatMap(listBridges)),
    addSet(OVERLAY_TABLE, { name: "same_bridge", key: ["ifname", "ifname"] }, loops),
    ...FAMILIES.flatMap((family) => buildAddressSets(family, overlays, nameservers)),
    ...buildServiceSets(),
    ...(mesosAgent?.isOpen === false ? buildBlockedSets() : []),
    ...(mesosAgent?.isOpen === false ? defineChain("record_executor", RECORD_EXECUTOR_RULES) : []),
    ...defineChain("host_request", [...HOST_REQUEST_RULES, ...executors.request]),
    ...defineChain("host_reply", [...HOST_REPLY_RULES, ...executors.reply]),
    ...defineChain("send_reset", RESET_RULES),
    ...specific,
    ...general,
  ];
}

/** Accepts the connections to an open Mesos agent, and records those to a closed one for `status`. */
function buildMesosAgentRules(agent: MesosAgentPort | undefined): { request: Rule[]; reply: Rule[] } {
  if (agent === undefined) return { request: [], reply: [] };
  const { address, port, isOpen } = agent;
  const match = (host: AddressField, side: "source" | "destination"): Rule => [
    ...(address === undefined ? [] : [hasAddress(host, parseIp(address))]),
    is(PORTS.tcp[side], port),
  ];
  const request = match(DESTINATION, "destination");
  if (isOpen) return { request: [[...request, accept]], reply: [[...match(SOURCE, "source"), accept]] };
  return { request: [[...request, jump("record_executor")]], reply: [] };
}

function buildAddressSets(
  family: Family,
  overlays: readonly FilteredOverlay[],
  nameservers: readonly string[],
): Command[] {
  const own = overlays.flatMap((overlay) =>
    listRanges(family, [overlay]).flatMap((range) => listBridges(overlay).map((bridge) => [bridge, range])),
  );
  const servers = [...DNS[family], ...nameservers].map(parseIp).filter((ip) => ip.family === family);
  const dns = [...new Set(servers.map(formatIp))];
  const ownSet: SetSpec = { name: `own${family}`, key: ["ifname", ADDRESS_TYPE[family]], intervals: "disjoint" };
  return [addSet(OVERLAY_TABLE, ownSet, own), addAddressSet("dns", family, dns)];
}
