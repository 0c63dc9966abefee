import type { Severity } from "../../agent/health/finding.ts";
import type { CaptureResult, Evidence, Explanation } from "../evidence/model.ts";
import { isConclusive, type PathTraits } from "./report.ts";

/** The packet reached the server, whose program did not take it. */
const APPLICATION_REASONS = ["no-listener", "accept-queue-full", "receive-buffer"];
/** A stopped container and a dead outside host have these symptoms too. */
const ABSENCE_REASONS = ["no-neighbor", "no-owner", "unassigned"];
const ROUTE_REASONS = ["no-route", "route-rejects"];
/** These drops can come from congestion, from `traceroute` or from a filter of dcos-net. */
const AMBIGUOUS_REASONS = ["other", "netfilter", "qdisc", "tc-filter", "too-big", "ttl-expired"];
/** An administrator can block a path with these on purpose. */
const DELIBERATE_REASONS = [
  ...AMBIGUOUS_REASONS,
  ...ROUTE_REASONS,
  "iptables-legacy",
  "ipsec-policy",
  "port-isolated",
  "vlan-mismatch",
];

/** Returns the severity of a client's failure, or undefined if the capture shows no fault of the network. */
export function judgeCapture({ evidence, explanation }: CaptureResult, path: PathTraits): Severity | undefined {
  const isFault = isConclusive(explanation) ? provesFault(evidence, explanation, path) : isLost(evidence, path);
  if (explanation.kind === "answered" || explanation.kind === "unseen" || !isFault) return undefined;
  if (!path.hasWorked) {
    const mayBeDeliberate = explanation.rule !== undefined || DELIBERATE_REASONS.includes(explanation.reason ?? "");
    return mayBeDeliberate || path.server === "outside" ? "notice" : "degraded";
  }
  const isBetweenHosts = path.client === "host" && path.server === "node" && !path.isVip;
  return path.server === "outside" || isBetweenHosts ? "degraded" : "failing";
}

/** Returns true if a capture shows that a host, rather than the server, is at fault. */
export function blamesHost({ kind, rule, reason = "" }: Explanation): boolean {
  if (kind === "rule" || kind === "diverted") return rule?.isOwn !== true;
  return kind === "drop" && ![...APPLICATION_REASONS, ...ABSENCE_REASONS].includes(reason);
}

function provesFault(evidence: Evidence, explanation: Explanation, path: PathTraits): boolean {
  const { reason = "", command, container } = explanation;
  if (ABSENCE_REASONS.includes(reason)) {
    const isGateway = container !== undefined && container === evidence.flow.source && path.server !== "neighbor";
    return isGateway || (reason === "no-neighbor" && hasServer(evidence));
  }
  if (!blamesHost(explanation)) return false;
  // Many clients try IPv6 on hosts that have none.
  if (ROUTE_REASONS.includes(reason)) return path.hasWorked || (path.server !== "outside" && hasServer(evidence));
  if (!AMBIGUOUS_REASONS.includes(reason) || command !== undefined) return true;
  // Without a complete trace, a network policy looks like any other netfilter drop.
  return path.hasWorked && (reason !== "netfilter" || isComplete(evidence));
}

/** Returns true if a TCP handshake that used to work ends between two nodes of the cluster, or on one of them. */
function isLost(evidence: Evidence, { hasWorked, server }: PathTraits): boolean {
  if (!hasWorked || evidence.flow.protocol !== "tcp" || server === "outside" || !isComplete(evidence)) return false;
  if ((server === "container" || server === "neighbor") && !hasServer(evidence)) return false;
  const events = listEvents(evidence).filter(({ packet }) => !packet.isTunnel);
  if (events.some(({ packet }) => packet.isReset)) return false;
  // A server that ignores the request is overloaded or filters its clients.
  const isDelivered = events.some(
    (event) => event.type === "seen" && event.family !== "bridge" && event.hook === "input" && event.position === "end",
  );
  return !isDelivered || events.some(({ packet }) => packet.direction === "reply");
}

function isComplete({ nodes }: Evidence): boolean {
  return nodes.every(
    ({ gap, namespaces }) =>
      gap === undefined &&
      namespaces.every(({ container, isTraced, isTruncated }) => !isTruncated && (isTraced || container !== undefined)),
  );
}

/** Returns true if the capture found a container other than the client at one of the flow's addresses. */
function hasServer({ flow, nodes }: Evidence): boolean {
  return nodes.some(({ namespaces }) =>
    namespaces.some(({ container }) => container && container.name !== flow.source),
  );
}

function listEvents({ nodes }: Evidence) {
  return nodes.flatMap(({ namespaces }) => namespaces.flatMap(({ events }) => events));
}
