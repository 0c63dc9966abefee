import { formatAge } from "../../lib/age.ts";
import type { MisroutedSubnet, Observations, PathObservation, UnreachableNode } from "../observations.ts";
import { MAX_CLOCK_SKEW_MS } from "../paths/path.ts";
import type { DiagnosisRule } from "../rule.ts";
import type { EncryptionObservations } from "./encryption.ts";

/** Loss ratios at which clients start to notice (`degraded`) and at which transfers stall (`failing`). */
const LOSS = { degraded: 0.05, failing: 0.1 } as const;
const MIN_PROBES = 20;
/** The inbound direction counts as working if a probe from the peer arrived within this period. */
const RECENT_PROBE_MS = 15_000;

const UNCONFIRMED = " (measured only with pings, because TCP probes get no reply)";

/** Rules for connectivity to other nodes. */
export const PATH_RULES: readonly DiagnosisRule<Observations & EncryptionObservations>[] = [
  {
    kind: "cut-off",
    severity: "failing",
    suppresses: ["node-missing", "tunnel-silent"],
    *find({ cluster, missing = [] }) {
      const others = cluster?.others ?? 0;
      if (others < 2 || missing.length < others || missing.some(({ answersPings }) => answersPings)) return;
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
        const { node, name, since, tasks } = observation;
        const taskImpact =
          tasks === 0 ? "" : `; virtual IPs no longer route to its ${tasks === 1 ? "task" : `${tasks} tasks`}`;
        yield {
          object: `node ${name}`,
          ...diagnoseUnreachable(observation, taskImpact),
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
    suppresses: ["tunnel-silent", "tunnel-lossy", "tunnel-narrow"],
    *find({ misroutedSubnets = [] }) {
      for (const observation of misroutedSubnets) {
        yield {
          object: observation.subnet,
          cause: describeMisroute(observation),
          remedy: suggestMisrouteFix(observation),
          impact: `local containers cannot reach containers on ${observation.name}`,
          scope: observation.node,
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
      const explanation = cluster?.isStatic === true ? "the remote host is down, or" : "the remote host is up, but";
      for (const path of paths) {
        if (path.silentMs === undefined) continue;
        const inboundWorks = path.lastProbeAgeMs !== undefined && path.lastProbeAgeMs < RECENT_PROBE_MS;
        yield {
          object: `tunnel to ${path.name}`,
          cause: inboundWorks
            ? `packets from ${path.name} arrive, but probes sent to it get no reply`
            : `${explanation} tunnel traffic is blocked in both directions`,
          remedy: `run \`dcos-net status\` on ${path.name} to check for a blocking rule; if none is reported, allow the ${port} in the firewalls between the nodes`,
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
        const lossRatio = path.lost / path.sent;
        if (path.sent < MIN_PROBES || lossRatio < LOSS.degraded) continue;
        yield {
          object: `tunnel to ${path.name}`,
          cause: `${path.lost} of the last ${path.sent} probes were lost${path.isUnconfirmed ? UNCONFIRMED : ""}`,
          remedy: `find where packets are lost with \`dcos-net trace ADDRESS:PORT\` for a container on ${path.name}, and check both hosts for interface errors with \`ip -s link\``,
          ...(lossRatio >= LOSS.failing &&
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
          cause: `${bytes}-byte packets are dropped but small packets are not: the path MTU is below the interface MTU${isUnconfirmed ? UNCONFIRMED : ""}`,
          remedy:
            "run `dcos-net config set overlay_mtu 1280`, or set overlay_mtu in the nodes file of a static cluster, or dcos_overlay_mtu in DC/OS's config.yaml in the DC/OS mode; then restart the containers to apply the new MTU",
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

function diagnoseUnreachable(
  { name, address, answersPings, port, gossipPort, node, successor }: UnreachableNode,
  taskImpact: string,
) {
  if (successor !== undefined) {
    return {
      cause: `node ID ${node} is unreachable, and its address ${address} now belongs to the running node ${successor}${taskImpact}`,
      remedy: `if the host was reinstalled or replaced, run \`dcos-net node forget ${node}\`; otherwise, bring it online with another address`,
    };
  }
  if (answersPings === undefined) {
    return {
      cause: `the node (${address}) is unreachable by gossip${taskImpact}`,
      remedy: "wait a few seconds while the agent probes the node",
    };
  }
  if (!answersPings) {
    return {
      cause: `the host does not respond at ${address} and may be powered off, disconnected or using a new address${taskImpact}`,
      remedy: `bring the host online; if it was decommissioned, run \`dcos-net node forget ${node}\``,
    };
  }
  if (port === "ECONNREFUSED") {
    return {
      cause: `the host is up, but its agent is not running${taskImpact}`,
      remedy: `on ${name}: \`systemctl restart dcos-net-agent\``,
    };
  }
  // The kernel accepts TCP connections even if the agent is hung.
  if (port === "connected") {
    return {
      cause: `the host is up, but its agent is hung or UDP traffic to port ${gossipPort} is blocked${taskImpact}`,
      remedy: `run \`dcos-net status\` on ${name}; if it reports neither a hung agent nor a blocking rule, allow the port in the firewalls between the nodes`,
    };
  }
  return {
    cause: `the host is up, but TCP and UDP traffic to port ${gossipPort} is blocked${taskImpact}`,
    remedy: `run \`dcos-net status\` on ${name} to check for a blocking rule; if none is reported, allow the port in the firewalls between the nodes`,
  };
}

function describeMisroute({ name, link, route, rule }: MisroutedSubnet): string {
  const selectors = [
    ...(rule === undefined ? [] : [`policy routing rule ${rule.priority}`]),
    ...(route === undefined ? [] : [`route \`${route}\``]),
  ].join(" and ");
  const where = link === undefined ? "are rejected instead of entering" : `are routed through ${link} instead of`;
  return `packets for containers on ${name} ${where} the tunnel${selectors === "" ? "" : `, because of ${selectors}`}`;
}

/**
 * If a policy routing rule diverts the packets, suggests adding a rule with a higher priority. The conflicting rule,
 * which often comes from a VPN, then still applies to other traffic.
 */
function suggestMisrouteFix({ range, rule, route, table }: MisroutedSubnet): string {
  if (rule !== undefined) {
    const priority = Math.max(1, rule.priority - 1);
    return `give overlay routes priority: \`ip rule add priority ${priority} to ${range} lookup main\`; then find the program that added rule ${rule.priority} (usually a VPN client) and configure it not to route ${range}`;
  }
  if (route === undefined) {
    return "find and delete the route that rejects the packets: `ip route show table all | grep -E '^(blackhole|unreachable|prohibit)'`";
  }
  return `delete the route: \`ip route del ${route}${table === undefined || table === 254 ? "" : ` table ${table}`}\`; then find the program that added the route and configure it not to route ${range}`;
}

function buildClockFinding({ name, node, clockMs = 0 }: PathObservation, isLocalSkew: boolean) {
  const skewText = formatAge(Math.abs(clockMs));
  const isAhead = isLocalSkew ? clockMs < 0 : clockMs > 0;
  return {
    object: isLocalSkew ? "this node's clock" : `clock of ${name}`,
    cause: `the clock is ${skewText} ${isAhead ? "ahead of" : "behind"} ${isLocalSkew ? "the other nodes" : "this node"}`,
    remedy: `${isLocalSkew ? "" : `on ${name}: `}run \`timedatectl set-ntp true\` or set the time manually`,
    ...(!isLocalSkew && { owner: node }),
    scope: node,
  };
}
