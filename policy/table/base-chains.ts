import { HOOKS, type Hook } from "../../kernel/packet-path/hooks.ts";
import {
  CLIENT,
  INPUT_INDEX,
  SERVER,
  SERVER_PORT,
  SOURCE_TYPE,
  TRANSLATED_CLIENT,
} from "../../kernel/packet-path/rules/agent-fields.ts";
import { hasDirection, isBetween, translate } from "../../kernel/packet-path/rules/agent-statements.ts";
import {
  DESTINATION,
  DESTINATION_PORT,
  DESTINATION_TYPE,
  INPUT_LINK,
  OUTPUT_LINK,
  PROTOCOL,
  rawField,
  SOURCE,
} from "../../kernel/packet-path/rules/fields.ts";
import { hasState, hasStatus, is, isNot } from "../../kernel/packet-path/rules/statements.ts";
import type { DirectField, DirectStatement, Key } from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family, hostPrefix, parseIp, parsePrefix } from "../../lib/address.ts";
import { DEFAULT_MESOS_AGENT_PORT, type MesosAgentPort } from "../../lib/dcos/mesos-agent-port.ts";
import type { Direction, PolicyProtocol } from "../model.ts";
import type { BroadChains } from "./broad-chains.ts";
import { PROTOCOLS, rangeOf } from "./keys.ts";
import type { Chain, Statement, TableRule } from "./objects.ts";
import {
  BRIDGES,
  DNS,
  type FamilySets,
  GUARDED,
  KNOWN,
  LOCAL,
  NODES,
  PICKED_UP,
  REMOTE,
  REMOTE_HOST_PORTS,
  RESTRICTED,
} from "./sets.ts";
import type { Site } from "./site.ts";
import {
  accept,
  between,
  count,
  dispatch,
  drop,
  goto,
  inRange,
  inSet,
  isProtocol,
  isSyn,
  jump,
  notInSet,
} from "./statements.ts";
import { SUBJECT, type VerdictChains } from "./verdict-chains.ts";

// Every packet is judged by the client and the server of its tracked connection, so a changed rule also applies to open
// connections. Each direction has its own base chains, because a packet must be accepted by both.
// Set lookups dominate the cost per packet, so comparisons of link names rule them out where possible.

/** Covers `m-` and `d-`. */
const BRIDGE_PREFIX_LENGTH = 2;
const DNS_PORT = 53;
const LINK_LOCAL = rangeOf(parsePrefix("fe80::/10"));

/** Multicast listener discovery and neighbor discovery, without router advertisements and redirects. */
const ACCEPT_DISCOVERY: readonly TableRule[] = (
  [
    [130, 133],
    [135, 136],
    [143, 143],
  ] as const
).map(([first, last]) => [is(PROTOCOL, "icmpv6"), isBetween(rawField("transport", 0, 1), first, last), accept]);
/** In the postrouting hook, packets of the host, of IPVS and within one bridge have no input link. */
const IS_ROUTED = isNot(INPUT_INDEX, 0);

/** The hooks also see the host's own packets and the tunnel's, so the first rules of each chain are cheap. */
export function buildBaseChains(
  site: Site,
  verdicts: Readonly<Record<Direction, VerdictChains>>,
  broad: BroadChains,
): Chain[] {
  const egress = buildDispatchChain(site, "egress", verdicts.egress);
  const ingress = buildDispatchChain(site, "ingress", verdicts.ingress);
  const executors = site.mesosAgent?.isOpen ? [buildMesosAgentRule(site.mesosAgent)] : [];
  const toNode: Chain = {
    name: "to_node",
    rules: [...buildDnsRules(), ...buildUntrackedDnsRules(), ...executors, [goto(egress)]],
  };
  const masqueraded = buildMasqueradedChain(broad);
  // An end that is behind the tunnel is on another node, which applies that end's rules.
  const acceptTunnel = (direction: "original" | "reply", link: DirectField<string>) =>
    site.tunnels.map((tunnel) => [hasDirection(direction), is(link, tunnel), accept]);
  const bridges = site.networks.flatMap((network) => network.bridges);
  const prefixes = [...new Set(bridges.map((bridge) => bridge.slice(0, BRIDGE_PREFIX_LENGTH)))];
  // The agent then restores the direction from the containers' sockets.
  const notePickup: Chain = {
    name: "note_pickup",
    rules: [INPUT_LINK, OUTPUT_LINK].map((link) => [inSet([link], BRIDGES), count([PROTOCOL], PICKED_UP)]),
  };
  // Either forward chain can run first and drop the packet.
  const pickup = [hasState("new"), isSyn(false), jump(notePickup)];
  return [
    hooked("forward_egress", HOOKS.policy.forward, [
      pickup,
      ...acceptTunnel("reply", OUTPUT_LINK),
      ...acceptTunnel("original", INPUT_LINK),
      ...egress.rules,
    ]),
    hooked("forward_ingress", HOOKS.policy.forward, [
      pickup,
      ...acceptTunnel("original", OUTPUT_LINK),
      // The server of a connection to a previous holder of the address must not open a connection as its reply.
      [hasDirection("reply"), isSyn(true), inSet([OUTPUT_LINK], GUARDED.ingress), drop],
      ...acceptTunnel("reply", INPUT_LINK),
      ...ingress.rules,
    ]),
    hooked("input_egress", HOOKS.policyInput.input, [
      [hasDirection("reply"), accept],
      ...prefixes.map((prefix) => [is(INPUT_LINK, `${prefix}*`), inSet([INPUT_LINK], BRIDGES), goto(toNode)]),
    ]),
    // The node's own connections are always allowed in, so only its replies are judged.
    hooked("output_egress", HOOKS.policy.output, [[hasDirection("reply"), goto(toNode)]]),
    hooked("postrouting_ingress", HOOKS.policyMasqueraded.postrouting, [
      [hasStatus("snat"), IS_ROUTED, goto(masqueraded)],
    ]),
    buildKeepSourceChain(site),
    ...(site.hasIpvs ? buildIpvsChains(site, { egress, ingress }, masqueraded, verdicts.egress) : []),
  ];
}

/** IPVS takes a request from the input hook to the output hook. Its replies pass the forward hook. */
function buildIpvsChains(
  site: Site,
  dispatchers: Record<Direction, Chain>,
  masqueraded: Chain,
  { discard }: VerdictChains,
): Chain[] {
  const isFromIpvs = [hasDirection("original"), isNot(SOURCE_TYPE, "local")];
  const isUnknown = (family: Family) => notInSet([CLIENT[family]], KNOWN[family]);
  const unidentified = goto(buildUnidentifiedChain(site, "egress", INPUT_LINK, discard));
  const isGuarded = [inSet([INPUT_LINK], GUARDED.egress), hasDirection("original")];
  return [
    // The output hook cannot tell on which bridge a packet arrived.
    hooked(
      "ipvs_input",
      HOOKS.policy.input,
      FAMILIES.map((family) => [...isGuarded, isUnknown(family), unidentified]),
    ),
    hooked("ipvs_egress", HOOKS.policy.output, [[...isFromIpvs, goto(dispatchers.egress)]]),
    hooked("ipvs_ingress", HOOKS.policy.output, [[...isFromIpvs, goto(dispatchers.ingress)]]),
    hooked(
      "ipvs_masqueraded",
      HOOKS.policy.output,
      FAMILIES.map((family) => [...isFromIpvs, isUnknown(family), goto(masqueraded)]),
    ),
  ];
}

export function hooked(name: string, hook: Hook, rules: readonly TableRule[]): Chain {
  return { name, hook, rules };
}

function isNoTunnel({ tunnels }: Site, link: DirectField<string>): Statement[] {
  return tunnels.map((tunnel) => isNot(link, tunnel));
}

/** Sends the packets of a local workload to its rules. */
function buildDispatchChain(site: Site, direction: Direction, { discard }: VerdictChains): Chain {
  const [requestLink, replyLink] = direction === "egress" ? [INPUT_LINK, OUTPUT_LINK] : [OUTPUT_LINK, INPUT_LINK];
  const isGuarded = (link: DirectField<string>) => [...isNoTunnel(site, link), inSet([link], GUARDED[direction])];
  const unidentified = (link: DirectField<string>) => goto(buildUnidentifiedChain(site, direction, link, discard));
  const address = direction === "egress" ? SOURCE : DESTINATION;
  // Without a connection, only a rule that allows everything matches.
  const untracked: Chain = {
    name: `untracked_${direction}`,
    rules: [
      ...ACCEPT_DISCOVERY,
      ...buildCanaryRules(site, address),
      ...FAMILIES.map((family) => [dispatch([address[family]], LOCAL[direction][family])]),
      [notInSet([requestLink], RESTRICTED[direction]), inRange(address, LINK_LOCAL), accept],
      [drop],
    ],
  };
  const rules = [
    [hasState("related"), accept],
    ...FAMILIES.map((family) => [dispatch([SUBJECT[direction][family]], LOCAL[direction][family])]),
    [hasDirection("original"), ...isGuarded(requestLink), unidentified(requestLink)],
    [hasDirection("reply"), ...isGuarded(replyLink), unidentified(replyLink)],
    [hasState("invalid", "untracked"), ...isGuarded(requestLink), goto(untracked)],
  ];
  return { name: `dispatch_${direction}`, rules };
}

/**
 * Judges an address on a guarded bridge that belongs to no workload. A link-local or multicast address can stand for
 * any container on the bridge, so it is usable only while no policy restricts one of them. The node of a
 * remote workload has already applied that workload's rules to its multicast.
 */
function buildUnidentifiedChain(site: Site, direction: Direction, link: DirectField<string>, discard: Chain): Chain {
  const toGroup = [
    is(DESTINATION_TYPE, "multicast"),
    is(DESTINATION_TYPE, "broadcast"),
    ...site.networks.flatMap(({ broadcast }) =>
      broadcast ? inRange(DESTINATION, rangeOf(hostPrefix(broadcast))) : [],
    ),
  ];
  const shared = [inRange(SUBJECT[direction], LINK_LOCAL), ...(direction === "ingress" ? toGroup : [])];
  const copies = FAMILIES.flatMap((family) =>
    toGroup.map((match) => [match, inSet([CLIENT[family]], KNOWN[family]), accept]),
  );
  const rules = [
    ...(direction === "egress" ? [...buildDnsRules(), ...buildRegistrationRules(site), ...copies] : []),
    ...buildCanaryRules(site, SUBJECT[direction]),
    ...shared.map((match) => [match, notInSet([link], RESTRICTED[direction]), accept]),
    [goto(discard)],
  ];
  return { name: `unidentified_${direction}_${link.text}`, rules };
}

/**
 * An executor registers with its Mesos agent before Mesos reports the container's addresses. The default port is always
 * included, because `mesos_agent` can be unset or name a proxy.
 */
function buildRegistrationRules({ mesosAgent }: Site): TableRule[] {
  const rules = buildServerRules("tcp", DEFAULT_MESOS_AGENT_PORT, NODES);
  if (mesosAgent === undefined) return rules;
  if (mesosAgent.address !== undefined) return [...rules, buildMesosAgentRule(mesosAgent)];
  return [
    ...rules,
    [hasDirection("original"), is(DESTINATION_TYPE, "local"), ...buildMesosAgentRule(mesosAgent)],
    [hasDirection("reply"), is(SOURCE_TYPE, "local"), ...buildMesosAgentRule(mesosAgent)],
  ];
}

/** If the agent has no address, the caller must restrict the rule to connections whose server is this node. */
function buildMesosAgentRule({ address, port }: MesosAgentPort): TableRule {
  const isAddress = address === undefined ? [] : [inRange(SERVER, rangeOf(hostPrefix(parseIp(address))))];
  return [isProtocol("tcp"), between(SERVER_PORT, port, port), ...isAddress, accept];
}

function buildCanaryRules({ canary = [] }: Site, field: typeof SOURCE): TableRule[] {
  return canary.map((ip) => [inRange(field, rangeOf(hostPrefix(ip))), accept]);
}

function buildDnsRules(): TableRule[] {
  return [...buildServerRules("udp", DNS_PORT, DNS), ...buildServerRules("tcp", DNS_PORT, DNS)];
}

/** With `dns_notrack`, a query has no connection, so only its own fields identify it. */
function buildUntrackedDnsRules(): TableRule[] {
  return (["udp", "tcp"] as const).flatMap((protocol) => {
    const isQuery = [hasState("untracked"), isProtocol(protocol), between(DESTINATION_PORT, DNS_PORT, DNS_PORT)];
    return FAMILIES.map((family) => [...isQuery, inSet([DESTINATION[family]], DNS[family]), accept]);
  });
}

/** Accepts both directions of the connections to one port of some servers. */
function buildServerRules(protocol: PolicyProtocol, port: number, servers: FamilySets): TableRule[] {
  const isPort = [isProtocol(protocol), between(SERVER_PORT, port, port)];
  return FAMILIES.map((family) => [...isPort, inSet([SERVER[family]], servers[family]), accept]);
}

/** The server's node sees a masqueraded client as this node, so this node applies the server's ingress rules. */
function buildMasqueradedChain({ before, after }: BroadChains): Chain {
  const rules = [
    [hasState("related"), accept],
    // NAT also changes the port of an overlay container if another connection has the same addresses and ports.
    ...FAMILIES.map((family) => [inSet([TRANSLATED_CLIENT[family]], KNOWN[family]), accept]),
    [jump(before)],
    ...FAMILIES.map((family) => [dispatch([SERVER[family]], REMOTE[family])]),
    [jump(after)],
    ...FAMILIES.flatMap((family) => buildServiceRules(family, (key) => [dispatch(key, REMOTE_HOST_PORTS[family])])),
  ];
  return { name: "masqueraded", rules };
}

/** Builds the rules that look up `server . protocol . port`. */
export function buildServiceRules(family: Family, build: (key: Key<DirectStatement>) => TableRule): TableRule[] {
  return PROTOCOLS.map((protocol) => [isProtocol(protocol), ...build([SERVER[family], PROTOCOL, SERVER_PORT])]);
}

/**
 * Keeps the address of an overlay container that connects through the tunnel, so that the server's node sees the real
 * client of a host port or a virtual IP. The replies return through this node, which holds the client's subnet.
 */
function buildKeepSourceChain(site: Site): Chain {
  const { networks, hasIpvs } = site;
  const ranges = networks.flatMap((network) => network.ranges.map(rangeOf));
  const isFromBridge = inSet([INPUT_LINK], BRIDGES);
  const fromIpvs = [
    [IS_ROUTED, accept],
    [is(SOURCE_TYPE, "local"), accept],
    ...ranges.map((range) => [inRange(SOURCE, range), translate("snat", range.family, SOURCE)]),
  ];
  const rules = [
    [...isNoTunnel(site, OUTPUT_LINK), accept],
    // Nothing masquerades these connections, and overlay/egress.ts chooses their ports. IPVS uses no input link.
    ...ranges.map((range) => [isFromBridge, inRange(SOURCE, range), inRange(DESTINATION, range), accept]),
    ...FAMILIES.map((family) => [isFromBridge, translate("snat", family, SOURCE)]),
    ...(hasIpvs ? fromIpvs : []),
  ];
  return hooked("keep_source", HOOKS.policyKeepSource.postrouting, rules);
}
