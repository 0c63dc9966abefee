import { isOwnTable, type Packet, type RuleEvent } from "../../kernel/trace/events.ts";
import { type Case, type Found, isDelivery, listConditions, type Verdict } from "./case.ts";
import type { ConditionEvent } from "./model.ts";
import { type Located, ofType } from "./route.ts";
import { explainChange, explainDiversion, withoutStrings } from "./rules.ts";
import { type Conclusion, describePacket, describePlace, formatEndpoint, suggest } from "./wording.ts";

// Other programs translate and change healthy flows too. A change is blamed only if it explains the symptom.

/** The symptoms of a packet with a wrong destination. */
const DEAD_ENDS = ["no-listener", "no-owner", "no-neighbor", "no-route", "unassigned", "other"];
const STATEMENTS = {
  dnat: /dnat|redirect|netmap/i,
  snat: /snat|masquerade|netmap/i,
  notrack: /notrack|target "?CT\b/i,
  ttl: /(?:ttl|hoplimit) set|target "?(?:TTL|HL)\b/,
  tproxy: /tproxy/i,
  header: /\b[sd](?:addr|port) set\b/,
} as const;

/** Finds a DNAT rule that takes the request away from the known servers, even if its target answers. */
export function findUnexpectedTarget(input: Case): Found {
  const { servers } = input;
  const at = listForeignDnat(input).findLast((each) => !isInternal(each));
  if (servers.length === 0 || at === undefined) return undefined;
  const { destination } = at.event.packet;
  // A server with a host's address may be a port that Docker publishes. Any other rule may lead to a virtual IP.
  const isPlausible = servers.includes(destination) ? !isContainer(input, destination) : reachesServer(input);
  return isPlausible ? undefined : [at, explainDiversion(input, at)];
}

/** Finds the change to a failed flow that led to `symptom`. */
export function findRewrite(input: Case, symptom: Verdict): Found {
  return (
    findNotrack(input, symptom) ??
    findDeadTarget(input, symptom) ??
    findOldEntry(input, symptom) ??
    findForeignSource(input, symptom) ??
    findHeaderChange(input, symptom) ??
    findLegacyNat(input, symptom)
  );
}

/**
 * The text must confirm the effect, because IPVS, iptables-legacy and existing connections also translate addresses,
 * possibly right after a rule that merely accepts the packet.
 */
function listForeignRules({ events }: Case, statement: keyof typeof STATEMENTS): Located<RuleEvent>[] {
  const verdicts = statement === "dnat" || statement === "snat" ? [statement] : ["alter", "mark"];
  return ofType(events, "rule").filter(
    ({ event: { verdict, table, text = "" } }) =>
      verdicts.includes(verdict) &&
      !isOwnTable(table) &&
      STATEMENTS[statement].test(withoutStrings(text).replace(/ct status (?:!=? )?\S+/, "")),
  );
}

function listForeignDnat(input: Case): Located<RuleEvent>[] {
  return listForeignRules(input, "dnat").filter(
    (at) => isInternal(at) || !input.servers.includes(at.event.target?.address ?? ""),
  );
}

/** A sidecar redirects to a port of the same container. */
function isInternal({ namespace, event: { target, packet } }: Located<RuleEvent>): boolean {
  const address = target?.address ?? "";
  return namespace.container !== undefined && (address === packet.destination || /^(?:127\.|::1$)/.test(address));
}

function isRequestTo({ direction, isTunnel, destination }: Packet, addresses: readonly string[]): boolean {
  return direction === "request" && !isTunnel && addresses.includes(destination);
}

function reachesServer({ events, servers }: Case): boolean {
  return events.some(({ event }) => event.type !== "condition" && isRequestTo(event.packet, servers));
}

function missesServers(input: Case): boolean {
  return input.servers.length > 0 && !reachesServer(input);
}

function isContainer({ evidence }: Case, address: string | undefined): boolean {
  const namespaces = evidence.nodes.flatMap((node) => node.namespaces);
  return namespaces.some(({ container }) => container !== undefined && container.name === address);
}

function isDeadEnd({ kind, reason = "" }: Conclusion): boolean {
  return kind === "last-seen" || DEAD_ENDS.includes(reason);
}

function describeEnd({ reason }: Conclusion): string {
  if (reason === "no-listener") return ", where no program listens";
  return reason === "no-owner" ? ", which no container has" : "";
}

/** A rule that leads to a container, as for a port that Docker publishes, is not at fault for that container. */
function findDeadTarget(input: Case, [end, symptom]: Verdict): Found {
  const at = listForeignDnat(input).at(-1);
  if (at === undefined || !isDeadEnd(symptom)) return undefined;
  const { packet, target } = at.event;
  if (end.event.packet.direction !== packet.direction && !end.event.packet.isReset) return undefined;
  // A sidecar that has received the request may have failed for any reason.
  if (isInternal(at) && symptom.reason !== "no-listener") return undefined;
  const isServed = isContainer(input, target?.address) || isRequestTo(end.event.packet, input.servers);
  if (isServed && !isInternal(at) && !isContainer(input, packet.destination)) return undefined;
  return [at, explainDiversion(input, at, describeEnd(symptom))];
}

function findOldEntry(input: Case, [end, symptom]: Verdict): Found {
  const { servers, protocol } = input;
  const isRefused = symptom.reason === "no-listener";
  const isStray = missesServers(input) && (isRefused || symptom.reason === "unassigned");
  const at = listConditions(input, "old-conntrack").find(({ event: { address = "", packet }, namespace }) => {
    if (end.event.packet.direction === "reply" || end.event.packet.destination !== address) return false;
    // An entry without DNAT is harmless on the way. It is stale on a host that should pass the request on.
    if (address === packet.destination) return isStray && isRefused && namespace === end.namespace;
    return isStray || (symptom.reason === "no-owner" && !servers.includes(address));
  });
  if (at === undefined) return undefined;
  const { packet, address = "", value } = at.event;
  const effect =
    address === packet.destination
      ? `keeps ${describePacket(packet, protocol)} from the current NAT rules`
      : `sends ${describePacket(packet, protocol)} to ${formatEndpoint(address, Number(value), protocol)}${describeEnd(symptom)}`;
  return [at, explainOldEntry(input, at, effect)];
}

function isDeliveredIn({ events }: Case, namespace: Located["namespace"]): boolean {
  return ofType(events, "seen").some(
    (at) => at.namespace === namespace && at.event.packet.direction === "request" && isDelivery(at.event),
  );
}

function explainOldEntry({ protocol }: Case, at: Located<ConditionEvent>, effect: string): Conclusion {
  const { source, destination, sourcePort, destinationPort } = at.event.packet;
  const command = `conntrack -D -p ${protocol} -s ${source} -d ${destination} --sport ${sourcePort} --dport ${destinationPort}`;
  const cause = `an old connection tracking entry ${describePlace(at)} ${effect}`;
  return { kind: "diverted", reason: "stale-conntrack", cause, ...suggest(at, "delete the entry", [command]) };
}

function findForeignSource(input: Case, [end, symptom]: Verdict): Found {
  const at = listConditions(input, "foreign-source").at(0);
  if (at === undefined) return undefined;
  const { address, packet } = at.event;
  const isReply = end.event.packet.direction === "reply" && !end.event.packet.isReset;
  const isAboutSource = end.event.type === "condition" && end.event.address === address;
  const isLost = symptom.kind === "last-seen" && !end.event.packet.isReset;
  if (!isAboutSource && !isLost && !(isReply && isDeadEnd(symptom)) && !symptom.rule?.table.startsWith("dcos_tunnel"))
    return undefined;
  const effect = `changes the source of ${describePacket(packet, input.protocol)} to ${address}, which is not an address there, and no reply returns`;
  const rule = listForeignRules(input, "snat").find(({ event }) => event.target?.address === address);
  if (rule !== undefined) return [rule, explainChange(rule, effect)];
  const entry = listConditions(input, "old-conntrack").find(({ namespace }) => namespace === at.namespace);
  return entry && [entry, explainOldEntry(input, entry, effect)];
}

/** An untracked packet gets no NAT, and no rule for established connections accepts it. */
function findNotrack(input: Case, [end, symptom]: Verdict): Found {
  const at = listForeignRules(input, "notrack").find(({ namespace, event: { packet } }) => {
    if (symptom.kind === "rule")
      return namespace === end.namespace && /ct state .*(?:untracked|invalid)/.test(symptom.rule?.text ?? "");
    if (packet.isTunnel || (!isDeadEnd(symptom) && symptom.reason !== "wrong-source")) return false;
    const translated = ofType(input.events, "rule").some(
      (each) => each.namespace === namespace && each.event.target !== undefined,
    );
    if (packet.direction === "reply") return translated;
    if (missesServers(input)) return true;
    return (
      namespace === end.namespace &&
      !end.event.packet.isTunnel &&
      ["no-route", undefined].includes(symptom.reason) &&
      hasBridgeEntry(input, namespace)
    );
  });
  const packet = at && describePacket(at.event.packet, input.protocol);
  return (
    at && [at, explainChange(at, `exempts ${packet} from connection tracking and therefore from NAT; ${symptom.cause}`)]
  );
}

/** Returns true for a container's request that its host has forwarded to another kind of link, or could not route. */
function hasBridgeEntry(input: Case, namespace: Located["namespace"]): boolean {
  const frames = ofType(input.events, "seen").filter(
    (at) => at.namespace === namespace && at.event.family === "bridge",
  );
  return frames.at(-1)?.event.hook === "input" && !isDeliveredIn(input, namespace);
}

function findHeaderChange(input: Case, [end, symptom]: Verdict): Found {
  const isRelevant = ({ event }: Located) =>
    event.packet.direction === end.event.packet.direction || end.event.packet.isReset;
  const blame = (statement: keyof typeof STATEMENTS, verb: string): Found => {
    const at = listForeignRules(input, statement).findLast(isRelevant);
    return (
      at && [at, explainChange(at, `${verb} ${describePacket(at.event.packet, input.protocol)}; ${symptom.cause}`)]
    );
  };
  if (symptom.reason === "ttl-expired") return blame("ttl", "sets the TTL of");
  return isDeadEnd(symptom)
    ? (blame("tproxy", "hands a local proxy") ?? blame("header", "rewrites the header of"))
    : undefined;
}

/** A new connection that was translated without a rule event has passed the table `nat` of iptables-legacy. */
function findLegacyNat(input: Case, [end, symptom]: Verdict): Found {
  const sightings = ofType(input.events, "seen").filter(({ event }) => event.packet.direction === "request");
  const target = end.event.packet;
  const at = sightings.find(({ event, namespace }, index) => {
    const next = sightings[index + 1]?.event;
    const isChanged =
      next?.packet.destination !== event.packet.destination ||
      next.packet.destinationPort !== event.packet.destinationPort;
    const hasRule = namespace.events.some((each) => each.type === "rule" && each.verdict === "dnat");
    const isCause = next?.packet.destination === target.destination && next.hook === "prerouting";
    return event.position === "nat" && isChanged && isCause && !hasRule;
  });
  if (at === undefined || !isDeadEnd(symptom) || isContainer(input, target.destination)) return undefined;
  const program = target.source.includes(":") ? "ip6tables-legacy" : "iptables-legacy";
  const endpoint = formatEndpoint(target.destination, target.destinationPort, input.protocol);
  const cause = `table nat of ${program} ${describePlace(at)} redirects ${describePacket(at.event.packet, input.protocol)} to ${endpoint}${describeEnd(symptom)}`;
  return [
    at,
    {
      kind: "diverted",
      reason: "iptables-legacy",
      cause,
      remedy: suggest(at, "find the rule", [`${program} -t nat -S`]).remedy,
    },
  ];
}
