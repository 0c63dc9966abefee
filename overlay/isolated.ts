import type { ClusterNode } from "../cluster/networks/cluster.ts";
import { overlayRange } from "../cluster/networks/subnet.ts";
import { HOOKS } from "../kernel/packet-path/hooks.ts";
import { ADDRESS_FAMILY, INPUT_KIND, OUTPUT_KIND, SOURCE_TYPE } from "../kernel/packet-path/rules/agent-fields.ts";
import { hasDirection, rejectWith } from "../kernel/packet-path/rules/agent-statements.ts";
import {
  DESTINATION,
  destinationService,
  INPUT_LINK,
  OUTPUT_LINK,
  PROTOCOL,
  SOURCE,
} from "../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, addSet } from "../kernel/packet-path/rules/sets.ts";
import {
  accept,
  drop,
  goto,
  hasState,
  hasStatus,
  inSet,
  is,
  isNoneOf,
  jump,
  leaveChain,
  notInSet,
} from "../kernel/packet-path/rules/statements.ts";
import type { Command } from "../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family, formatIp, formatPrefix, networkPrefix, parseIp, parsePrefix } from "../lib/address.ts";
import type { MesosAgentPort } from "../lib/dcos/mesos-agent-port.ts";
import {
  ACCEPT_BRIDGED,
  ACCEPT_ICMP_ERRORS,
  ACCEPT_OWN_NETWORK,
  addAddressSet,
  addLinkSet,
  addRangeSet,
  type Direction,
  defineChain,
  type FilteredOverlay,
  ifInSet,
  listBridges,
  listRanges,
  MID_STREAM,
  matchVip,
  OVERLAY_TABLE,
  onlyIf,
  REPLY,
  REQUEST,
} from "./filter-commands.ts";

export interface IsolationOptions {
  /** The name servers that containers are given. The default DNS addresses are always reachable. */
  readonly nameservers?: readonly string[];
  readonly mesosAgent?: MesosAgentPort | undefined;
  /** True if encryption is required. */
  readonly isEncrypted?: boolean;
  readonly wireguardPort?: number | undefined;
}

const REFUSE = goto("refuse");

/**
 * Returns the sets and chains that enforce isolated overlays, or an empty list if there are none. The rules also use
 * the common sets and chains of overlay/isolation.ts.
 *
 * Both nodes of a connection check it. Only the client's node knows the ingress bridge, the source before masquerading,
 * and whether the client used a virtual IP. The server's node refuses all sources that the client's node should have
 * refused, as far as it can recognize them.
 */
export function buildIsolatedCommands(overlays: readonly FilteredOverlay[], nodes: readonly ClusterNode[]): Command[] {
  const isolated = overlays.filter((overlay) => overlay.isolated);
  if (isolated.length === 0) return [];
  return [
    addLinkSet("isolated_bridges", isolated.flatMap(listBridges)),
    ...FAMILIES.flatMap((family) => buildAddressSets(family, isolated, nodes)),
    // The kernel limits the rate of ICMP errors, but not that of resets. Only a reset ends an open connection.
    ...defineChain("refuse", [[is(PROTOCOL, "tcp"), goto("send_reset")], [rejectWith("admin-prohibited")]]),
    // After this chain, a source in an isolated range proves that the packet comes from that overlay.
    ...defineChain("check_source", [
      ...ifInSet([INPUT_LINK, SOURCE], "own", leaveChain),
      [inSet([INPUT_LINK], "isolated_bridges"), drop],
      ...onlyIf([notInSet([INPUT_LINK], "tunnels")], ifInSet([SOURCE], "isolated", drop)),
    ]),
    ...buildForwardChains(),
    ...buildInputChains(),
    ...buildOutputChains(),
  ];
}

function buildAddressSets(
  family: Family,
  isolated: readonly FilteredOverlay[],
  nodes: readonly ClusterNode[],
): Command[] {
  const type = ADDRESS_TYPE[family];
  const ranges = listRanges(family, isolated);
  // Whole ranges keep this set small. It is consulted only for addresses in `isolated`.
  const pairs = isolated
    .flatMap((overlay) => overlayRange(overlay, family)?.subnet ?? [])
    .map(formatPrefix)
    .map((range) => [range, range]);
  const addresses = nodes
    .flatMap(({ address, address6 }) => [address, address6])
    .flatMap((ip) => (ip?.family === family ? formatIp(ip) : []));
  // While the pool is being resized, the endpoints of some nodes still have the previous prefix length.
  const [pool] = nodes
    .flatMap(({ vtep }) => (family === 4 ? vtep.ip : (vtep.ip6 ?? [])))
    .sort((a, b) => a.length - b.length);
  return [
    addRangeSet("isolated", family, ranges),
    addSet(OVERLAY_TABLE, { name: `same_overlay${family}`, key: [type, type], intervals: "disjoint" }, pairs),
    addAddressSet("nodes", family, [...new Set(addresses)].sort()),
    addRangeSet("endpoints", family, pool === undefined ? [] : [formatPrefix(networkPrefix(pool))]),
  ];
}

function buildForwardChains(): Command[] {
  return [
    ...[REQUEST, REPLY].flatMap(buildCrossingChains),
    ...defineChain("crossing", [
      ACCEPT_ICMP_ERRORS,
      [...MID_STREAM, REFUSE],
      [hasDirection("original"), goto("crossing_request")],
      [hasDirection("reply"), goto("crossing_reply")],
      // Invalid and untracked packets have no direction.
      [drop],
    ]),
    ...defineChain(
      "forward",
      [
        ACCEPT_BRIDGED,
        [jump("check_source")],
        ...ACCEPT_OWN_NETWORK,
        ...ifInSet([SOURCE], "isolated", goto("crossing")),
        ...ifInSet([DESTINATION], "isolated", goto("crossing")),
      ],
      HOOKS.isolation.forward,
    ),
  ];
}

/** A connection between two isolated overlays must be allowed both to enter one and to leave the other. */
function buildCrossingChains(direction: Direction): Command[] {
  const { name, clientLink, client, server, service } = direction;
  const isBehindTunnel = inSet([clientLink], "tunnels");
  const isOnBridge = is(direction === REQUEST ? INPUT_KIND : OUTPUT_KIND, "bridge");
  return [
    // A connection that a data plane translated on another node or in the client's socket looks like a direct one.
    ...defineChain(`enter_shared_${name}`, [
      [isBehindTunnel, leaveChain],
      // The socket data plane serves only local containers.
      ...onlyIf([isOnBridge], ifInSet(service, "direct", leaveChain)),
      [REFUSE],
    ]),
    ...defineChain(`enter_vip_${name}`, [...ifInSet(service, "shared", leaveChain), [REFUSE]]),
    ...defineChain(`enter_${name}`, [
      ...onlyIf([isBehindTunnel], ifInSet([client], "endpoints", leaveChain)),
      ...onlyIf([isBehindTunnel], ifInSet([client], "nodes", leaveChain)),
      ...matchVip(goto(`enter_vip_${name}`)),
      // Any other translation is a published port.
      [hasStatus("dnat"), leaveChain],
      ...ifInSet(service, "shared", goto(`enter_shared_${name}`)),
      [REFUSE],
    ]),
    ...defineChain(`crossing_${name}`, [
      ...ifInSet([server], "isolated", jump(`enter_${name}`)),
      [notInSet([clientLink], "isolated_bridges"), accept],
      [hasStatus("dnat"), accept],
      // IPVS sets no status, and only its replies use this hook.
      ...(direction === REPLY ? matchVip(accept) : []),
      ...ifInSet(service, "direct", accept),
      [REFUSE],
    ]),
  ];
}

function buildInputChains(): Command[] {
  return [
    ...defineChain("from_isolated", [
      ACCEPT_ICMP_ERRORS,
      [hasDirection("reply"), accept],
      [jump("host_request")],
      ...ifInSet(REQUEST.service, "direct", accept),
      [REFUSE],
    ]),
    // IPVS forwards from this hook to the output hook, which knows only the source address.
    ...defineChain("to_ipvs", [[is(SOURCE_TYPE, "local"), drop]]),
    ...defineChain(
      "input",
      [
        [is(INPUT_LINK, "lo"), accept],
        [is(ADDRESS_FAMILY, 4), jump("check_source")],
        [isNoneOf(SOURCE[6], [parseIp("::"), parsePrefix("fe80::/10")]), jump("check_source")],
        [inSet(destinationService(6), "vips6"), jump("to_ipvs")],
        [inSet([INPUT_LINK], "isolated_bridges"), goto("from_isolated")],
      ],
      HOOKS.isolation.input,
    ),
  ];
}

/** The output hook sees the packets of host processes, and the requests that IPVS forwards. */
function buildOutputChains(): Command[] {
  return [
    ...defineChain("reply_to_isolated", [
      [notInSet([OUTPUT_LINK], "isolated_bridges"), accept],
      [jump("host_reply")],
      ...ifInSet(REPLY.service, "direct", accept),
      [REFUSE],
    ]),
    ...defineChain("to_isolated", [
      [is(OUTPUT_LINK, "lo"), accept],
      // This includes the resets and errors that `refuse` sends.
      [hasState("related"), accept],
      [hasDirection("reply"), goto("reply_to_isolated")],
      [...MID_STREAM, REFUSE],
      ...FAMILIES.map((family) => [
        inSet([SOURCE[family]], `isolated${family}`),
        inSet([SOURCE[family], DESTINATION[family]], `same_overlay${family}`),
        accept,
      ]),
      [is(SOURCE_TYPE, "local"), accept],
      ...ifInSet(REQUEST.service, "shared", accept),
      [REFUSE],
    ]),
    ...defineChain("output", ifInSet([DESTINATION], "isolated", goto("to_isolated")), HOOKS.isolation.output),
  ];
}
