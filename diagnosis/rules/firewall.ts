import type { DiagnosisRule, RuleMatch } from "../../agent/health/rule.ts";
import { formatSaveHint, type RequiredTraffic } from "../../firewall/host/allow.ts";
import { describeRule } from "../evidence/rules.ts";
import { HOST_LINK } from "../firewall/dns.ts";
import { buildException } from "../firewall/exception.ts";
import type { BlockingRule, ClosedPort, DnsBlockingRule, ManagedDropRule, Observations } from "../observations.ts";
import type { CanaryObservations } from "./canary.ts";

const TRAFFIC: Readonly<Record<BlockingRule["traffic"], { readonly description: string; readonly impact: string }>> = {
  tunnel: {
    description: "incoming tunnel traffic",
    impact: "containers on other nodes cannot reach local containers",
  },
  gossip: { description: "gossip", impact: "cluster updates reach this node late or not at all" },
  containers: {
    description: "container traffic between nodes",
    impact: "local and remote containers cannot reach each other",
  },
};

/** Probes between nodes are not forwarded, so dropped container traffic explains none of their results. */
const CONSEQUENCES: Readonly<Record<BlockingRule["traffic"], readonly string[]>> = {
  tunnel: ["tunnel-silent", "tunnel-lossy"],
  gossip: ["node-missing", "cut-off"],
  containers: [],
};

const OUTGOING_TUNNEL = {
  description: "outgoing tunnel traffic",
  impact: "local containers cannot reach containers on other nodes",
};

type FirewallObservations = Observations & CanaryObservations;

/** Rules that detect third-party firewalls blocking cluster traffic. */
export const FIREWALL_RULES: readonly DiagnosisRule<FirewallObservations>[] = [
  {
    kind: "dropped",
    severity: "failing",
    *find(observations) {
      for (const rule of observations.droppers ?? []) {
        if (isSeenWorking(rule, observations)) continue;
        if (isDisproved("peer", rule.sourceLinks, observations)) continue;
        yield {
          ...describeDrop(rule),
          suppresses: CONSEQUENCES[rule.traffic],
          ...(rule.traffic === "tunnel" && { blocks: "tunnel" }),
        };
      }
    },
  },
  {
    kind: "drop-predicted",
    severity: "degraded",
    *find(observations) {
      for (const rule of observations.droppers ?? []) {
        if (!isSeenWorking(rule, observations)) continue;
        const { object, cause, remedy } = describeDrop(rule);
        yield { object, cause: `${cause} according to a simulation, but existing traffic still passes`, remedy };
      }
    },
  },
  {
    kind: "dns-dropped",
    severity: "failing",
    *find(observations) {
      for (const rule of observations.dnsDroppers ?? []) {
        if (!rule.isOutage || !isDisproved("dns", rule.clientLinks, observations)) yield describeDnsDrop(rule);
      }
    },
  },
  {
    kind: "l7-port-closed",
    // The clients may arrive on another interface, or need only one of the ports.
    severity: "notice",
    find: ({ closedPorts = [] }) => closedPorts.map(describeClosedPort),
  },
];

export function nameBalancerPort(port: number): string {
  return `port ${port} of the load balancer`;
}

export function describeClosedPort({ rule, link, port }: ClosedPort): RuleMatch {
  return {
    object: nameBalancerPort(port),
    cause: `${describeRule(rule)} blocks connections to port ${port} on ${link}`,
    remedy: suggestException(rule, false, { type: "port", protocols: ["tcp"], port }),
  };
}

/**
 * Returns true if real traffic contradicts the simulation. The simulation covers only new connections, so such a rule
 * can still block a node that joins or restarts.
 */
function isSeenWorking({ traffic }: BlockingRule, { cluster, missing = [], paths = [] }: Observations): boolean {
  if (cluster?.isSettled !== true || missing.length >= cluster.others) return false;
  if (traffic === "tunnel") return paths.every(({ silentMs }) => silentMs === undefined);
  // A host that is down, or whose agent is stopped, is missing for another reason.
  if (traffic === "gossip") return missing.every(({ answersPings, port }) => !answersPings || port === "ECONNREFUSED");
  return false;
}

/** Returns true if the canary's new connections succeed from a link on which the simulation drops them. */
function isDisproved(check: "dns" | "peer", links: readonly string[], { canary }: FirewallObservations): boolean {
  if (canary?.attachment === undefined || !links.includes(canary.attachment.bridge)) return false;
  return canary.checks.some(({ kind, state }) => kind === check && state === "verified");
}

function describeDrop(rule: BlockingRule): RuleMatch {
  const { traffic, port, isOutgoing = false, links } = rule;
  const required: RequiredTraffic =
    port === undefined
      ? { type: "containers", links }
      : { type: "port", protocols: traffic === "tunnel" ? ["udp"] : ["tcp", "udp"], port };
  const { description, impact } = traffic === "tunnel" && isOutgoing ? OUTGOING_TUNNEL : TRAFFIC[traffic];
  return {
    object: "firewall",
    cause: `${describeRule(rule)} drops ${description}${port === undefined ? "" : ` on port ${port}`}`,
    remedy: suggestException(rule, isOutgoing, required),
    impact,
  };
}

function describeDnsDrop(rule: DnsBlockingRule): RuleMatch {
  const { isResponse, isOutage, protocol, server, needsTracking, clientLinks, links, port } = rule;
  const isHost = clientLinks.includes(HOST_LINK);
  const traffic = `DNS ${isResponse ? "responses to" : "queries from"} ${isHost ? "this host" : "local containers"}`;
  const detail = isOutage ? "" : ` (${protocol.toUpperCase()}, server ${server})`;
  const reason = needsTracking ? ", because dns_notrack exempts DNS from connection tracking" : "";
  return {
    object: "firewall",
    cause: `${describeRule(rule)} drops ${traffic}${detail}${reason}`,
    remedy: suggestException(rule, rule.hook === "output", { type: "dns", links, port, isResponse }),
    ...(isOutage ? { impact: "local containers cannot resolve names" } : { severity: "degraded" }),
  };
}

function suggestException(rule: ManagedDropRule, isOutgoing: boolean, traffic: RequiredTraffic): string {
  const { program } = rule;
  const commands = buildException({ ...rule, isOutgoing }, traffic);
  if (commands === undefined) return "correct the rule, unless it blocks this traffic on purpose";
  if (commands.length === 0) {
    const automatic = program === "firewalld" && !isOutgoing ? ", or let the agent do so: set host_firewall to on" : "";
    return `allow the traffic in that firewall${automatic}`;
  }
  return `allow only this traffic: \`${commands.join(" && ")}\`${formatSaveHint(program)}`;
}
