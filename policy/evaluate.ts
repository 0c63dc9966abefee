import { contains, parseIp, parsePrefix } from "../lib/address.ts";
import type { Connection, ConnectionEnd, Decision, Direction, Peer, Policy, PortRule, Rule, Verdict } from "./model.ts";
import { findSelection, listDeciding } from "./selection.ts";
import { matchesPeer } from "./selector.ts";

/** The default addresses of every node's DNS server. */
export const DNS_ADDRESSES: readonly string[] = [1, 2, 3].flatMap((n) => [`198.51.100.${n}`, `fd01:d::c633:640${n}`]);

/**
 * Judges a connection with the semantics of Kubernetes NetworkPolicy: the client's egress and the server's ingress
 * must both allow it. The result does not include the isolation of overlays, which policies never widen.
 * `isToOpenMesosAgent` is true if the server is the Mesos agent of the client's node, and its port is open.
 */
export function evaluate(
  policies: readonly Policy[],
  connection: Connection,
  dns = DNS_ADDRESSES,
  isToOpenMesosAgent = false,
): Verdict {
  const decided = decide(policies, "egress", connection);
  const isExempt = decided.outcome !== "open" && (isToOpenMesosAgent || isDnsQuery(connection, dns));
  const egress: Decision = isExempt
    ? { outcome: "exempt", reason: isToOpenMesosAgent ? "mesos-agent" : "dns" }
    : decided;
  const ingress = decide(policies, "ingress", connection);
  return { allowed: egress.outcome !== "refused" && ingress.outcome !== "refused", egress, ingress };
}

/** Returns the policies as they would be after the end of their audit. */
export function asEnforced(policies: readonly Policy[]): Policy[] {
  return policies.map((policy) => (policy.mode === "audit" ? { ...policy, mode: "enforce" } : policy));
}

function decide(policies: readonly Policy[], direction: Direction, connection: Connection): Decision {
  const { client, server } = connection;
  const [subject, peer] = direction === "egress" ? [client, server] : [server, client];
  if (subject.kind !== "workload") return { outcome: "open" };
  const { workload } = subject;
  const selections = policies.flatMap((policy) => findSelection(policy, workload) ?? []);
  const deciding = listDeciding(selections, direction);
  if (deciding.length === 0) return { outcome: "open" };
  if (direction === "ingress" && peer.kind === "node" && peer.node === workload.node) {
    return { outcome: "exempt", reason: "own-node" };
  }
  if (peer.kind === "workload" && peer.workload.id === workload.id) return { outcome: "exempt", reason: "self" };

  for (const policy of deciding) {
    const rule = (policy[direction] ?? []).findIndex((each) => ruleMatches(each, peer, connection));
    if (rule >= 0) return { outcome: "allowed", policy: policy.name, rule, mode: policy.mode };
  }
  return {
    outcome: deciding[0]?.mode === "enforce" ? "refused" : "audited",
    policies: deciding.map(({ name }) => name),
  };
}

function isDnsQuery({ server, protocol, port }: Connection, dns: readonly string[]): boolean {
  return port === 53 && protocol !== "sctp" && dns.includes(server.address ?? "");
}

export function ruleMatches(
  { peers, ports }: Rule,
  end: ConnectionEnd,
  connection: Omit<Connection, "client">,
): boolean {
  return (
    (ports === undefined || ports.some((port) => portMatches(port, connection))) &&
    (peers === undefined || peers.some((peer) => peerMatches(peer, end)))
  );
}

function peerMatches(peer: Peer, end: ConnectionEnd): boolean {
  if (peer.kind === "tasks") return end.kind === "workload" && matchesPeer(peer.selector, end.workload);
  if (peer.kind === "nodes") return end.kind === "node";
  if (end.address === undefined) return false;
  const ip = parseIp(end.address);
  const covers = (range: string): boolean => contains(parsePrefix(range), ip);
  return peer.ranges.some(covers) && !peer.except.some(covers);
}

function portMatches(rule: PortRule, { server, protocol, port }: Omit<Connection, "client">): boolean {
  if (rule.protocol !== protocol) return false;
  if (rule.kind === "range") return rule.first <= port && port <= rule.last;
  return (
    server.kind === "workload" &&
    server.workload.ports.some((own) => own.name === rule.name && own.protocol === protocol && own.container === port)
  );
}
