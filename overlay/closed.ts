import { HOOKS } from "../kernel/packet-path/hooks.ts";
import { INPUT_INDEX, networkOf, SOURCE_TYPE } from "../kernel/packet-path/rules/agent-fields.ts";
import { hasDirection, hasTcpFlags, rejectWith, translate } from "../kernel/packet-path/rules/agent-statements.ts";
import { DESTINATION, INPUT_LINK, OUTPUT_LINK, SOURCE } from "../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, addSet } from "../kernel/packet-path/rules/sets.ts";
import {
  accept,
  drop,
  goto,
  hasStatus,
  inSet,
  is,
  isNot,
  jump,
  leaveChain,
  masquerade,
  notInSet,
} from "../kernel/packet-path/rules/statements.ts";
import type { Command, Rule } from "../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family, firstAddress, formatIp, formatPrefix, type Prefix } from "../lib/address.ts";
import {
  ACCEPT_BRIDGED,
  ACCEPT_ICMP_ERRORS,
  ACCEPT_OWN_NETWORK,
  addLinkSet,
  addRangeSet,
  type Direction,
  defineChain,
  type FilteredOverlay,
  FROM_TUNNEL,
  ifInSet,
  listBridges,
  listRanges,
  MID_STREAM,
  matchVip,
  OVERLAY_TABLE,
  REPLY,
  REQUEST,
  selectKey,
} from "./filter-commands.ts";

const CHECK_VIP = jump("internal_vip");

/**
 * Returns the sets and chains that enforce closed and internal overlays, or an empty list if there are none. The rules
 * also use the common sets and chains of overlay/isolation.ts.
 */
export function buildClosedCommands(overlays: readonly FilteredOverlay[]): Command[] {
  const closed = overlays.filter((overlay) => overlay.closed === true);
  if (closed.length === 0) return [];
  const internal = closed.filter((overlay) => overlay.internal === true);
  return [
    addLinkSet("closed_bridges", closed.flatMap(listBridges)),
    addLinkSet("internal_bridges", internal.flatMap(listBridges)),
    ...FAMILIES.flatMap((family) => [
      addRangeSet("closed", family, listRanges(family, closed)),
      addRangeSet("overlays", family, listRanges(family, overlays)),
    ]),
    // An open TCP connection would survive an ICMP error.
    ...defineChain("prohibit", [
      [hasTcpFlags(["syn"], "==", []), goto("send_reset")],
      [rejectWith("admin-prohibited")],
    ]),
    ...(internal.length === 0 ? [] : [...buildInternalVipChain(internal), ...buildInternalChains()]),
    ...buildForwardChains(internal.length > 0),
    ...buildMasqueradeChain(),
  ];
}

/**
 * The first node on a connection's path decides, because only that node knows the ingress bridge and whether the client
 * used a virtual IP. Packets from the tunnel have therefore been checked already. Host processes and IPVS do not use
 * the forward hook of their own node.
 */
function buildForwardChains(hasInternal: boolean): Command[] {
  const fromInternal = [inSet([INPUT_LINK], "internal_bridges"), hasDirection("original")];
  return [
    ...[REQUEST, REPLY].flatMap(buildDirectionChains),
    ...defineChain(
      "closed_forward",
      [
        ACCEPT_BRIDGED,
        ...ACCEPT_OWN_NETWORK,
        ...(hasInternal ? [[hasStatus("dnat"), ...fromInternal, CHECK_VIP]] : []),
        [hasStatus("dnat"), accept],
        ACCEPT_ICMP_ERRORS,
        [hasDirection("reply"), goto("closed_reply")],
        [inSet([INPUT_LINK], "closed_bridges"), ...MID_STREAM, goto("prohibit")],
        [goto("closed_request")],
      ],
      HOOKS.isolation.forward,
    ),
  ];
}

function buildDirectionChains(direction: Direction): Command[] {
  const { name, clientLink, server } = direction;
  const deny = goto(`deny_${name}`);
  return [
    // IPVS sets no status, and only its replies use this hook.
    ...defineChain(`deny_${name}`, [...(direction === REPLY ? matchVip(accept) : []), [goto("prohibit")]]),
    ...defineChain(`from_closed_${name}`, [
      ...ifInSet([clientLink, server], "own", accept),
      [inSet([clientLink], "internal_bridges"), deny],
      ...ifInSet([server], "overlays", deny),
    ]),
    ...defineChain(`closed_${name}`, [
      [inSet([clientLink], "closed_bridges"), goto(`from_closed_${name}`)],
      [inSet([clientLink], "tunnels"), accept],
      ...ifInSet([server], "closed", deny),
    ]),
  ];
}

/**
 * Gives a connection that enters or leaves a closed overlay the address of the server's gateway, so that replies leave
 * through the interface that received the request. A container on an internal overlay has no other route back, and a
 * container on several overlays would reply through another one. Outside clients of a published port keep their
 * address.
 */
function buildMasqueradeChain(): Command[] {
  return defineChain(
    "closed_postrouting",
    [
      [notInSet([OUTPUT_LINK], "bridges"), leaveChain],
      // Local and bridged packets have no input interface.
      [is(INPUT_INDEX, 0), leaveChain],
      ...ifInSet([OUTPUT_LINK, SOURCE], "own", leaveChain),
      ...ifInSet([SOURCE], "closed", masquerade),
      [notInSet([OUTPUT_LINK], "closed_bridges"), leaveChain],
      [FROM_TUNNEL, masquerade],
      [inSet([OUTPUT_LINK], "internal_bridges"), masquerade],
      ...ifInSet([SOURCE], "overlays", masquerade),
    ],
    HOOKS.closedNetworks.postrouting,
  );
}

/** Returns only if a request from an internal network may reach the backend that a virtual IP has selected. */
function buildInternalVipChain(internal: readonly FilteredOverlay[]): Command[] {
  const ranges = internal.flatMap(({ v4, v6 }) => [v4, v6].flatMap((range) => range?.subnet ?? []));
  const perFamily = FAMILIES.map((family) =>
    buildOwnBackendCheck(
      family,
      ranges.filter(({ ip }) => ip.family === family),
    ),
  );
  return [
    ...FAMILIES.map((family) => addRangeSet("internal", family, listRanges(family, internal))),
    ...perFamily.flatMap(({ sets }) => sets),
    ...defineChain("internal_vip", [
      ACCEPT_ICMP_ERRORS,
      // Docker routes the virtual IPs through a container's internal network, even if it has another one.
      ...ifInSet([SOURCE], "routed", leaveChain),
      ...ifInSet(REQUEST.service, "offered", leaveChain),
      ...perFamily.flatMap(({ rules }) => rules),
      ...ifInSet([SOURCE], "confined", goto("prohibit")),
      // The agent does not know the networks of a container that has just started. Its client repeats the packet.
      [drop],
    ]),
  ];
}

/** A mask turns an address into its network, so there is one pair of rules for each prefix length, not each network. */
function buildOwnBackendCheck(family: Family, ranges: readonly Prefix[]): { sets: Command[]; rules: Rule[] } {
  const byLength = [...Map.groupBy(ranges, ({ length }) => length)].sort(([a], [b]) => a - b);
  const sameNetwork = { name: `same_internal${family}`, key: [ADDRESS_TYPE[family], ADDRESS_TYPE[family]] };
  const pairs = ranges.map((range) => formatIp(firstAddress(range))).map((first) => [first, first]);
  return {
    sets: [
      addSet(OVERLAY_TABLE, sameNetwork, pairs),
      ...byLength.map(([length, group]) => addRangeSet(`internal_${length}_v`, family, group.map(formatPrefix))),
    ],
    rules: byLength.flatMap(([length]) => {
      const isClient = inSet([SOURCE[family]], `internal_${length}_v${family}`);
      const client = networkOf(SOURCE, family, length);
      return [
        [isClient, inSet([client, networkOf(DESTINATION, family, length)], sameNetwork.name), leaveChain],
        [isClient, inSet([client, ...selectKey(REQUEST.service, family)], `related${family}`), leaveChain],
      ];
    }),
  };
}

function buildInternalChains(): Command[] {
  return [
    // Translating an address to itself keeps host ports from matching.
    ...defineChain(
      "internal_prerouting",
      [
        [notInSet([INPUT_LINK], "internal_bridges"), leaveChain],
        ...FAMILIES.map((family) => [translate("dnat", family, DESTINATION)]),
      ],
      HOOKS.internalNetworks.prerouting,
    ),
    ...defineChain("from_internal", [
      ACCEPT_ICMP_ERRORS,
      [hasDirection("reply"), accept],
      // IPVS sets no status.
      ...matchVip(CHECK_VIP),
      [hasStatus("dnat"), CHECK_VIP],
      [jump("host_request")],
      [goto("prohibit")],
    ]),
    // The requests that IPVS forwards pass the output hook.
    ...defineChain("internal_ipvs", matchVip(CHECK_VIP)),
    ...defineChain("to_internal", [
      [hasDirection("reply"), jump("host_reply")],
      [hasDirection("reply"), goto("prohibit")],
      [...MID_STREAM, goto("prohibit")],
    ]),
    ...defineChain(
      "internal_output",
      [
        ...ifInSet([SOURCE], "internal", isNot(SOURCE_TYPE, "local"), hasDirection("original"), jump("internal_ipvs")),
        [inSet([OUTPUT_LINK], "internal_bridges"), goto("to_internal")],
      ],
      HOOKS.isolation.output,
    ),
    ...defineChain(
      "internal_input",
      [[inSet([INPUT_LINK], "internal_bridges"), goto("from_internal")]],
      HOOKS.internalInput.input,
    ),
  ];
}
