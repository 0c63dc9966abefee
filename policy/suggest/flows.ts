import { formatPrefix, hostPrefix, parseIp } from "../../lib/address.ts";
import { type Denial, decideDenial, formatDeniedPort, formatParty, hasPorts, type Party } from "../denials/denial.ts";
import { parsePolicy } from "../document.ts";
import { PolicyError } from "../fields.ts";
import { toDocument } from "../format.ts";
import type { Peer, Policy, PortRule, TestEnd } from "../model.ts";
import { selects } from "../selector.ts";
import { identifyService, narrowSelector, type Service } from "./service.ts";

/** Audited traffic in the terms of a policy. */
export interface Flow {
  readonly denial: Denial;
  /** The service that needs a rule. Its selector matches only workloads that were audited. */
  readonly subject: Service;
  /** Undefined for any client. */
  readonly peer: Peer | undefined;
  readonly port: PortRule;
}

/** Audited traffic for which no rule is suggested. */
export interface OmittedTraffic {
  readonly denial: Denial;
  readonly reason: string;
}

/** Linux chooses client ports from here up. */
const FIRST_EPHEMERAL_PORT = 32_768;
/** An undeclared port in the ephemeral range counts as a service port if it had this many connections. */
const MIN_CONNECTIONS = 3;
/** More undeclared ports in that range between two parties suggest a protocol that negotiates its ports. */
const MAX_EPHEMERAL_PORTS = 4;
const MAX_EXTERNAL_ADDRESSES = 64;

/** Converts the audited traffic that the policies still do not allow. Yields undefined for other traffic. */
export function* listFlows(
  policies: readonly Policy[],
  denials: readonly Denial[],
): Generator<Flow | OmittedTraffic | undefined> {
  const audited = denials.filter(({ outcome }) => outcome === "audited");
  /** The connections to each undeclared high port between two services, and the external peers of each port. */
  const highPorts = new Map<string, Map<number, number>>();
  const externalPeers = new Map<string, Set<string>>();
  for (const denial of audited) {
    const peer = peerOf(denial);
    if (isInEphemeralRange(denial)) {
      const ports = highPorts.get(pairKey(denial)) ?? new Map<number, number>();
      highPorts.set(pairKey(denial), ports.set(denial.port, (ports.get(denial.port) ?? 0) + denial.count));
    }
    if (peer.kind === "external")
      externalPeers.set(
        listenerKey(denial),
        (externalPeers.get(listenerKey(denial)) ?? new Set<string>()).add(peer.address),
      );
    yield undefined;
  }
  const findObjection = (denial: Denial): string | undefined => {
    const objector = policies.find((policy) => expectsRefusal(policy, denial));
    if (objector !== undefined) return `a test of policy ${objector.name} expects a refusal`;
    if (isInEphemeralRange(denial) && !isServicePort(denial.port, highPorts.get(pairKey(denial))))
      return "the port looks ephemeral; if a service listens on it, declare the port or add a rule";
    const isCounted = peerOf(denial).kind === "external" && !isVisitor(denial);
    const peers = isCounted ? (externalPeers.get(listenerKey(denial))?.size ?? 0) : 0;
    if (peers <= MAX_EXTERNAL_ADDRESSES) return undefined;
    return `the port has more than ${MAX_EXTERNAL_ADDRESSES} external peers; add a rule with their prefix`;
  };
  for (const denial of audited) {
    const decision = decideDenial(policies, denial);
    const scope =
      decision.outcome === "audited" ? policies.find(({ name }) => name === decision.policies[0]) : undefined;
    const reason = scope && findObjection(denial);
    yield reason === undefined ? scope && toFlow(denial, scope) : { denial, reason };
  }
}

function expectsRefusal({ tasks, tests }: Policy, denial: Denial): boolean {
  const own: TestEnd = { kind: "task", selector: tasks };
  const ports = [formatDeniedPort(denial), `${denial.protocol}/${denial.declared?.name}`];
  const matches = (end: TestEnd, party: Party, address: string): boolean => {
    if (end.kind === "task") return "labels" in party && selects(end.selector, party);
    return end.kind === "nodes" ? party.kind === "node" : end.address === address;
  };
  return tests.some(
    ({ from = own, to = own, port, expect }) =>
      expect === "refused" &&
      ports.includes(port) &&
      matches(from, denial.client, denial.clientAddress) &&
      matches(to, denial.server, denial.serverAddress),
  );
}

function toFlow(denial: Denial, scope: Policy): Flow | OmittedTraffic {
  const { protocol, port, declared } = denial;
  if (!hasPorts(protocol)) return { denial, reason: "only a rule without ports allows this protocol" };
  if (port === 0) return { denial, reason: "no service can listen on port 0" };
  const own = subjectOf(denial);
  const service = "labels" in own ? identifyService(own) : undefined;
  const peer = toPeer(peerOf(denial));
  if (peerOf(denial).kind === "unknown") return { denial, reason: "no known container had the address" };
  if (service === undefined || peer === undefined)
    return { denial, reason: "a container has only a generated name; give it a name or the label app" };
  const name = declared?.isDynamic && /^(?=.*[A-Za-z])\w[\w.-]*$/.test(declared.name ?? "") ? declared.name : undefined;
  const selector = narrowSelector(scope.tasks, service.selector);
  const rule: PortRule =
    name === undefined ? { kind: "range", protocol, first: port, last: port } : { kind: "name", protocol, name };
  // A task's name can contain characters that a selector cannot.
  try {
    parsePolicy(toDocument({ name: "check", mode: "audit", tasks: selector, ingress: [{ peers: [peer] }], tests: [] }));
  } catch (error) {
    if (!(error instanceof PolicyError)) throw error;
    return { denial, reason: "a selector cannot express the name of one of the tasks" };
  }
  return {
    denial,
    subject: { title: service.title, selector },
    peer: isVisitor(denial) ? undefined : peer,
    port: rule,
  };
}

/** The audit cannot have seen every future visitor of a published port. */
function isVisitor({ direction, client, declared }: Denial): boolean {
  return direction === "ingress" && client.kind === "external" && declared?.isPublished === true;
}

function toPeer(party: Party): Peer | undefined {
  if (party.kind === "node") return { kind: "nodes" };
  if (!("labels" in party))
    return { kind: "addresses", ranges: [formatPrefix(hostPrefix(parseIp(party.address)))], except: [] };
  const service = identifyService(party);
  return service && { kind: "tasks", selector: service.selector };
}

/** Conntrack can mistake the direction of a connection that was open before the audit, so a client port appears. */
function isInEphemeralRange({ port, declared }: Denial): boolean {
  return port >= FIRST_EPHEMERAL_PORT && declared === undefined;
}

function isServicePort(port: number, ofPair: ReadonlyMap<number, number> = new Map()): boolean {
  return (ofPair.get(port) ?? 0) >= MIN_CONNECTIONS && ofPair.size <= MAX_EPHEMERAL_PORTS;
}

function subjectOf({ direction, client, server }: Denial): Party {
  return direction === "ingress" ? server : client;
}

function peerOf({ direction, client, server }: Denial): Party {
  return direction === "ingress" ? client : server;
}

function titleOf(party: Party): string {
  return ("labels" in party ? identifyService(party)?.title : undefined) ?? formatParty(party);
}

function pairKey({ direction, client, server, protocol }: Denial): string {
  return `${direction} ${titleOf(client)} ${titleOf(server)} ${protocol}`;
}

function listenerKey(denial: Denial): string {
  return `${denial.direction} ${titleOf(subjectOf(denial))} ${denial.protocol} ${denial.port}`;
}
