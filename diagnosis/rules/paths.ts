import { subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../agent/health/rule.ts";
import { isCutOff, isHostUp, type UnreachableNode } from "../../agent/health/unreachable.ts";
import { formatList } from "../../lib/log.ts";
import { formatAge } from "../../lib/text/age.ts";
import type { EncryptionObservations } from "../../overlay/encryption/agent/rules.ts";
import { isLossy, lossRatio } from "../../services/reachability/loss.ts";
import type { PathObservation } from "../../services/reachability/observation.ts";
import { MAX_CLOCK_SKEW_MS } from "../../services/reachability/path.ts";
import type { MisroutedSubnet, Observations } from "../observations.ts";

/** Transfers stall at this loss ratio. */
const FAILING_LOSS_RATIO = 0.1;
const MIN_PROBES = 20;
const MAX_LISTED = 3;
/** The inbound direction works if a probe from the peer arrived during the outage, and within this period. */
const RECENT_PROBE_MS = 15_000;

const UNCONFIRMED = " (measured only with pings, because TCP probes get no reply)";

/** Rules for connectivity to other nodes. */
export const PATH_RULES: readonly DiagnosisRule<Observations & EncryptionObservations>[] = [
  {
    kind: "node-address-local",
    severity: "failing",
    suppresses: ["node-missing", "tunnel-silent", "tunnel-lossy", "traffic-fails"],
    *find({ localPeerAddresses = [] }) {
      for (const { node, name, prefix, dev } of localPeerAddresses) {
        yield {
          object: `node ${name}`,
          subjects: subjectsOf("node", node),
          cause: `this host has the node's address as ${prefix} on ${dev}, so packets for ${name} never leave this host`,
          remedy: `remove the address: \`ip address del ${prefix} dev ${dev}\`; then find the program that added it; if ${name} was decommissioned, forget that node instead`,
          impact: `local containers cannot reach containers on ${name}`,
          scope: node,
        };
      }
    },
  },
  {
    kind: "cut-off",
    severity: "failing",
    suppresses: ["node-missing", "tunnel-silent"],
    *find(observations) {
      const others = observations.cluster?.others ?? 0;
      if (others < 2 || !isCutOff(observations)) return;
      yield {
        object: "this node",
        cause: `${others === 2 ? "both" : `all ${others}`} other nodes are unreachable`,
        remedy:
          "check this host's network with `ip -br address` and `ip route`, and run `dcos-net status` on another node",
        impact: "local containers cannot reach other nodes",
      };
    },
  },
  {
    kind: "node-missing",
    severity: "degraded",
    suppresses: ["tunnel-silent"],
    *find({ missing = [] }) {
      for (const observation of missing) {
        const { node, name, since, lacksTunnel, successor } = observation;
        const tunnel = lacksTunnel && successor === undefined ? "; no probe passes through the tunnel to it" : "";
        yield {
          object: `node ${name}`,
          ...diagnoseUnreachable(observation, `${tunnel}${describeTasks(observation)}`),
          since,
          owner: node,
          scope: node,
        };
      }
    },
  },
  {
    kind: "detour",
    severity: "failing",
    suppresses: ["tunnel-silent", "tunnel-lossy", "tunnel-narrow", "traffic-fails"],
    *find({ misroutedSubnets = [] }) {
      const byCause = Map.groupBy(misroutedSubnets, ({ rule, route, range }) => `${range} ${rule?.priority ?? route}`);
      for (const [first, ...others] of byCause.values()) {
        if (first === undefined) continue;
        const related = misroutedSubnets.filter(({ rule }) => rule?.priority === first.rule?.priority);
        // The remedy for an overlay covers all ranges that the same rule diverts.
        if (first.isEndpoint && related.some(({ isEndpoint }) => !isEndpoint)) continue;
        const name = formatList([first.name, ...others.map((other) => other.name)], MAX_LISTED);
        yield {
          object: others.length === 0 ? first.subnet : first.range,
          cause: describeMisroute({ ...first, name }),
          remedy: suggestMisrouteFix(first, [...new Set(related.map(({ range }) => range))]),
          impact: first.isEndpoint
            ? `tunnel probes fail, and ${name} cannot reach local containers from the host network`
            : `local containers cannot reach containers on ${name}`,
          blocks: "tunnel",
          ...(others.length === 0 && { scope: first.node }),
        };
      }
    },
  },
  {
    kind: "tunnel-silent",
    severity: "failing",
    suppresses: ["tunnel-lossy", "tunnel-narrow"],
    *find({ paths = [], cluster, encryption }) {
      const port =
        encryption?.mode === "required" ? "WireGuard port (UDP 64001 by default)" : "VXLAN port (UDP 64000 by default)";
      const explanation = cluster?.isStatic === true ? "the remote host may be down" : "gossip with the node works";
      for (const path of paths) {
        if (path.silentMs === undefined || encryption?.undecided?.includes(path.node)) continue;
        const inboundWorks =
          (path.lastProbeAgeMs ?? Number.POSITIVE_INFINITY) < Math.min(path.silentMs, RECENT_PROBE_MS);
        yield {
          object: `tunnel to ${path.name}`,
          cause: inboundWorks
            ? `packets from ${path.name} arrive, but probes sent to it get no reply`
            : `no probe passes through the tunnel in either direction; ${explanation}`,
          remedy: `run \`dcos-net status\` on ${path.name} to look for the cause there; if none is reported, check that the firewalls between the nodes allow the ${port}`,
          impact: `local containers cannot reach containers on ${path.name}`,
          owner: path.node,
          scope: path.node,
        };
      }
    },
  },
  {
    kind: "tunnel-lossy",
    severity: "degraded",
    *find({ paths = [] }) {
      for (const path of paths) {
        if (path.sent < MIN_PROBES || !isLossy(path)) continue;
        yield {
          object: `tunnel to ${path.name}`,
          cause: `${path.lost} of the last ${path.sent} probes were lost${path.isUnconfirmed ? UNCONFIRMED : ""}`,
          remedy: `find where packets are lost with \`dcos-net trace ADDRESS:PORT\` for a container on ${path.name}, and check both hosts for interface errors with \`ip -s link\``,
          isSymptom: true,
          ...(lossRatio(path) >= FAILING_LOSS_RATIO &&
            !path.isUnconfirmed && {
              severity: "failing",
              impact: `connections to containers on ${path.name} are slow or fail`,
            }),
          scope: path.node,
        };
      }
    },
  },
  {
    kind: "tunnel-narrow",
    severity: "failing",
    *find({ paths = [] }) {
      for (const { name, node, full, isUnconfirmed } of paths) {
        // Once the path MTU is known, the agent sets it on the routes and clients are unaffected.
        if (full === undefined || full.passes || full.pathMtu !== undefined) continue;
        const { bytes } = full;
        yield {
          object: `tunnel to ${name}`,
          cause: `${bytes}-byte packets are lost but small packets are not, and the agent has found no usable path MTU${isUnconfirmed ? UNCONFIRMED : ""}`,
          remedy:
            "wait a few seconds while the agent tries smaller packets; if the finding remains, even 576-byte packets are lost, so a lower overlay_mtu does not help: check the MTU and errors of the links on both hosts with `ip -s link`, and look for a filter on packet length",
          ...(isUnconfirmed
            ? { severity: "degraded" }
            : { impact: `connections to containers on ${name} open but hang on large responses` }),
          scope: node,
        };
      }
    },
  },
  {
    kind: "mtu-unconfirmed",
    severity: "notice",
    *find({ paths = [] }) {
      for (const { name, node, full, isUnconfirmed } of paths) {
        if (full?.pathMtu === undefined || !isUnconfirmed) continue;
        yield {
          object: `tunnel to ${name}`,
          cause: `the agent lowered the route MTU to ${full.pathMtu}, because larger packets are lost${UNCONFIRMED}`,
          remedy: `allow large pings, or TCP to the gossip port, on the tunnel devices of this node and ${name}`,
          scope: node,
        };
      }
    },
  },
  {
    kind: "clock",
    severity: "degraded",
    *find({ paths = [] }) {
      const known = paths.filter(({ clockMs }) => clockMs !== undefined);
      const skewed = known.filter(({ clockMs = 0 }) => Math.abs(clockMs) > MAX_CLOCK_SKEW_MS);
      // If most peers disagree with the local clock, assume that the local clock is wrong.
      const isLocalSkew = skewed.length > 1 && skewed.length > known.length / 2;
      for (const path of isLocalSkew ? skewed.slice(0, 1) : skewed) yield buildClockFinding(path, isLocalSkew);
    },
  },
];

function describeTasks({ tasks, servedTasks = 0 }: UnreachableNode): string {
  const all = tasks + servedTasks;
  const select = (count: number): string =>
    `${count < all ? `${count} of ` : ""}its ${all === 1 ? "task" : `${all} tasks`}`;
  if (tasks > 0) return `; virtual IPs prefer other backends to ${select(tasks)}`;
  return all === 0 ? "" : `; ${select(all)} ${all === 1 ? "stays" : "stay"} in service`;
}

function diagnoseUnreachable(observation: UnreachableNode, taskImpact: string) {
  const { name, address, port, gossipPort, node, successor } = observation;
  const isUp = isHostUp(observation);
  if (successor !== undefined) {
    return {
      cause: `node ID ${node} is unreachable, and its address ${address} now belongs to the running node ${successor}${taskImpact}`,
      remedy: `if the host was reinstalled or replaced, run \`dcos-net node forget ${node}\`; otherwise, bring it online with another address`,
    };
  }
  if (isUp === undefined) {
    return {
      cause: `the node (${address}) is unreachable by gossip${taskImpact}`,
      remedy: "wait a few seconds while the agent probes the node",
    };
  }
  if (!isUp) {
    return {
      cause: `the host does not respond at ${address}: it is down or has a new address, or the path between the nodes is broken${taskImpact}`,
      remedy: `if the host is running, run \`dcos-net trace ${address}\` here and \`dcos-net status\` there; otherwise bring it online, or if it was decommissioned, run \`dcos-net node forget ${node}\``,
      isSymptom: true as const,
    };
  }
  if (port === undefined) {
    return {
      cause: `the host is up, but its agent does not answer gossip${taskImpact}`,
      remedy: `run \`dcos-net status\` on ${name}`,
    };
  }
  if (port === "ECONNREFUSED") {
    return {
      cause: `the host is up, but its agent is not running or a firewall rejects port ${gossipPort}${taskImpact}`,
      remedy: `on ${name}: check \`dcos-net status\`; if the agent is not running, run \`systemctl restart dcos-net-agent\``,
    };
  }
  // The kernel accepts TCP connections even if the agent is hung.
  if (port === "connected") {
    return {
      cause: `the host is up and accepts TCP connections on port ${gossipPort}, but its agent does not answer gossip over UDP${taskImpact}`,
      remedy: `run \`dcos-net status\` on ${name}; if it reports neither a hung agent nor a blocking rule, check that the firewalls between the nodes allow UDP to the port`,
    };
  }
  return {
    cause: `the host answers pings, but not TCP or UDP on port ${gossipPort}${taskImpact}`,
    remedy: `run \`dcos-net status\` on ${name} to check for a blocking rule; if none is reported, check that the firewalls between the nodes allow the port`,
  };
}

function describeMisroute({ name, link, route, rule, isEndpoint }: MisroutedSubnet): string {
  const selectors = [
    ...(rule === undefined ? [] : [`policy routing rule ${rule.priority}`]),
    ...(route === undefined ? [] : [`route \`${route}\``]),
  ].join(" and ");
  const where = link === undefined ? "are rejected instead of entering" : `are routed through ${link} instead of`;
  const destination = isEndpoint ? `the tunnel endpoint of ${name}` : `containers on ${name}`;
  return `packets for ${destination} ${where} the tunnel${selectors === "" ? "" : `, because of ${selectors}`}`;
}

/**
 * If a policy routing rule diverts the packets, suggests a rule with a higher priority for each of the `diverted`
 * ranges. The conflicting rule, which often comes from a VPN, then still applies to other traffic. The new rules ignore
 * default routes, so that unallocated addresses of the ranges stay in the VPN.
 */
function suggestMisrouteFix({ range, rule, route, isInRange }: MisroutedSubnet, diverted: readonly string[]): string {
  if (rule !== undefined) {
    const priority = Math.max(1, rule.priority - 1);
    const commands = diverted.map(
      (to) => `ip rule add priority ${priority} to ${to} lookup main suppress_prefixlength 1`,
    );
    return `give overlay routes priority: \`${commands.join(" && ")}\`; then find the program that added rule ${rule.priority} (usually a VPN client) and configure it not to route ${diverted.join(" or ")}`;
  }
  if (route === undefined) {
    // Protocol 171 marks the agent's own routes, which reject only unallocated subnets.
    return "find the route or rule that rejects the packets, and exclude the overlay from it: `ip route show table all | grep -E '^(blackhole|unreachable|prohibit)' | grep -v 'proto 171'` or `ip rule`";
  }
  const advice = `find the program that added the route and configure it not to route ${range}`;
  // A wider route, such as a VPN's default route, also carries other traffic.
  return isInRange ? `delete the route: \`ip route del ${route}\`; then ${advice}` : advice;
}

function buildClockFinding({ name, node, clockMs = 0 }: PathObservation, isLocalSkew: boolean) {
  const skewText = formatAge(Math.abs(clockMs));
  const isAhead = isLocalSkew ? clockMs < 0 : clockMs > 0;
  return {
    object: isLocalSkew ? "this node's clock" : `clock of ${name}`,
    cause: `the clock is ${skewText} ${isAhead ? "ahead of" : "behind"} ${isLocalSkew ? "the other nodes" : "this node"}`,
    remedy: `${isLocalSkew ? "" : `on ${name}: `}run \`timedatectl set-ntp true\` (this needs chrony or systemd-timesyncd) or set the time manually${isLocalSkew ? "" : "; if that clock is correct, correct the clock of the reporting node"}`,
    ...(!isLocalSkew && { owner: node }),
    scope: node,
  };
}
