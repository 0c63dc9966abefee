import { subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../agent/health/rule.ts";
import type { ClusterObservation, Observations } from "../observations.ts";

const NO_OVERLAY_IMPACT = "containers on this node may fail to attach to the overlay or to reach other nodes";
const SEE_LOG = "check the agent log: `journalctl -u dcos-net-agent -n 50`";
/** Number of repairs to one resource within a few minutes that indicates persistent interference. */
const MIN_REPEATED_REPAIRS = 3;

/** Rules for cluster membership and the local overlay. A `failing` finding means that the node cannot participate. */
export const NODE_RULES: readonly DiagnosisRule<Observations>[] = [
  {
    kind: "node-untrusted",
    severity: "failing",
    suppresses: ["starting", "cluster-problem", "cut-off", "node-missing", "no-master", "definition-not-replicated"],
    *find({ cluster }) {
      if (cluster?.rejection === undefined) return;
      const { reason: cause, remedy } = cluster.rejection;
      yield { object: "node identity", cause, remedy, impact: "the cluster does not accept this node" };
    },
  },
  {
    kind: "starting",
    severity: "failing",
    suppresses: ["overlay-missing", "unassigned", "cluster-problem"],
    *find({ cluster, isDnsStarting }) {
      if (cluster?.isSettled === false)
        yield {
          object: "this node",
          cause: "the agent has just started and is still discovering other nodes",
          remedy: "wait 30 seconds; `dcos-net node ls` lists the nodes discovered so far",
          impact: "DNS records and virtual IPs from other nodes may be missing",
        };
      else if (isDnsStarting === true)
        yield {
          object: "this node",
          cause: "the DNS process is starting",
          remedy: "wait a few seconds",
          impact: "names do not resolve on this node",
          suppresses: [],
        };
    },
  },
  {
    kind: "cluster-problem",
    severity: "failing",
    suppresses: ["unassigned", "overlay-missing", "leadership"],
    *find({ cluster, uplink, overlay }) {
      if (cluster?.problem === undefined) return;
      // `unassigned` reports this state as failing, and does not hide the reason why this master cannot lead.
      if (cluster.awaitsAssignment === true && overlay?.hasSucceeded === false) return;
      // A dead link explains a missing address or default route, but no other cluster problem.
      if (cluster.isAddressProblem === true && uplink !== undefined && !(uplink.isUp && uplink.isRunning)) return;
      yield {
        object: "cluster",
        cause: cluster.problem,
        remedy: suggestClusterFix(cluster),
        impact: "cluster changes are not applied to this node's overlay",
      };
    },
  },
  {
    kind: "overlay-failing",
    severity: "failing",
    suppresses: ["overlay-missing"],
    *find({ overlay }) {
      if (overlay === undefined || overlay.failuresInARow === 0) return;
      const { failuresInARow: times, failure } = overlay;
      const detail = failure === undefined ? "" : `: ${failure.reason}`;
      yield {
        object: "overlay",
        cause: `reconciliation failed ${times === 1 ? "on the last attempt" : `${times} times in a row`}${detail}`,
        remedy: failure?.remedy ?? SEE_LOG,
        impact: NO_OVERLAY_IMPACT,
      };
    },
  },
  {
    kind: "unassigned",
    severity: "degraded",
    suppresses: ["overlay-missing"],
    *find({ cluster, overlay }) {
      if (cluster?.hasAssignment !== false || (overlay?.refusals.length ?? 0) > 0) return;
      yield {
        object: "overlay",
        cause: "this node is waiting for a leader to allocate its subnets",
        remedy: "check that a master is alive: `dcos-net node ls`; if none is, start or reconnect a master",
        ...(overlay?.hasSucceeded === false && { severity: "failing", impact: NO_OVERLAY_IMPACT }),
      };
    },
  },
  {
    kind: "overlay-missing",
    severity: "failing",
    *find({ overlay }) {
      if (overlay?.hasSucceeded !== false) return;
      yield {
        object: "overlay",
        cause: "the overlay has not been configured yet",
        remedy: `wait a few seconds, then ${SEE_LOG}`,
        impact: NO_OVERLAY_IMPACT,
      };
    },
  },
  {
    kind: "overlay-refused",
    severity: "degraded",
    *find({ overlay }) {
      for (const { overlay: name, reason: detail } of overlay?.refusals ?? []) {
        yield {
          object: name === undefined ? "overlay" : `overlay ${name}`,
          ...(name !== undefined && { subjects: subjectsOf("network", name) }),
          cause: `the leader rejected this node's ${name === undefined ? "allocation" : "subnet"} request: ${detail}`,
          remedy:
            "release the subnets of decommissioned nodes: find them with `dcos-net node ls`, then run `dcos-net node forget ID`; if all nodes are in use, enlarge the range as the cause describes",
        };
      }
    },
  },
  {
    kind: "overlay-limited",
    severity: "notice",
    *find({ overlay }) {
      for (const warning of overlay?.warnings ?? []) {
        yield {
          object: "overlay",
          cause: warning,
          remedy:
            "list the overlay's conflicts with `dcos-net overlay show`; unless a conflict is intended, remove or correct the route, link or setting that causes it",
        };
      }
    },
  },
  {
    kind: "changed-by-others",
    severity: "degraded",
    *find({ overlay }) {
      for (const { object, times, sysctl } of overlay?.repairs ?? []) {
        if (times < MIN_REPEATED_REPAIRS) continue;
        const key = sysctl?.replaceAll("/", ".");
        yield {
          object: key ?? object,
          cause: `${key === undefined ? "another program reverted this change" : "another program changed this sysctl"} ${times} times in the last few minutes; the agent ${key === undefined ? "reapplied the change" : "restored the value"} each time`,
          remedy:
            key === undefined
              ? "check for a firewall script, network manager or configuration management tool that makes the change"
              : `look for a conflicting entry: \`grep -rs ${key} /etc/sysctl.conf /etc/sysctl.d /run/sysctl.d /usr/lib/sysctl.d\`; set it to 1 or remove it; if there is none, check scripts and configuration management tools`,
          scope: object,
        };
      }
    },
  },
  {
    kind: "leadership",
    severity: "degraded",
    *find({ cluster }) {
      if (cluster?.leadership === undefined) return;
      yield {
        object: "overlay leadership",
        cause: cluster.leadership,
        remedy: "check that the allocation store is available: `dcos-net store show`",
      };
    },
  },
  {
    kind: "node-copied",
    severity: "degraded",
    *find({ cluster }) {
      if (cluster?.hasDuplicateNodeId !== true) return;
      yield {
        object: "this node",
        cause: "another node uses this node's ID, probably because a disk was cloned",
        remedy:
          "on the clone, run `systemctl restart dcos-net-agent` to generate a new ID; the agent log on either node identifies the clone",
      };
    },
  },
];

function suggestClusterFix({ isAddressProblem, isStatic }: ClusterObservation): string {
  if (isAddressProblem === true)
    return "check this host's network with `ip -br address` and `ip route`, and restore the missing address or route";
  if (isStatic === true) return "correct the nodes file; the agent reloads the file automatically";
  return "check the cluster's nodes and leader: `dcos-net node ls`";
}
