import type { Row } from "../row.ts";

const NO_OVERLAY = "containers of this node can't be started on the overlay, or don't reach other nodes";
const SEE_LOG = "see why in its log: `journalctl -u dcos-net-agent -n 50`";
/** Repairs of one object within some minutes that are no accident any more. */
const AGAIN_AND_AGAIN = 3;

/** This node's part of the cluster and of the overlay. Those that are `failing` keep it from taking part at all. */
export const NODE_ROWS: readonly Row[] = [
  {
    kind: "starting",
    severity: "failing",
    hides: ["overlay-missing", "unassigned", "cluster-problem"],
    *find({ cluster }) {
      if (cluster?.isSettled !== false) return;
      yield {
        object: "this node",
        cause: "it has just started and doesn't know yet who is there",
        remedy: "wait half a minute; `dcos-net node ls` shows whom it has heard",
        impact: "names and virtual IPs of other nodes may be missing",
      };
    },
  },
  {
    kind: "cluster-problem",
    severity: "failing",
    hides: ["unassigned", "overlay-missing", "leadership"],
    *find({ cluster }) {
      if (cluster?.problem === undefined) return;
      yield {
        object: "cluster",
        cause: cluster.problem,
        remedy: "see who is there, and who leads: `dcos-net node ls`",
        impact: "changes of the cluster don't reach this node's overlay",
      };
    },
  },
  {
    kind: "overlay-failing",
    severity: "failing",
    hides: ["overlay-missing"],
    *find({ overlay }) {
      if (overlay === undefined || overlay.failuresInARow === 0) return;
      const { failuresInARow: times, failure } = overlay;
      const said = failure === undefined ? "" : `: ${failure.said}`;
      yield {
        object: "overlay",
        cause: `it could not be set up ${times === 1 ? "the last time" : `${times} times in a row`}${said}`,
        remedy: failure?.remedy ?? SEE_LOG,
        impact: NO_OVERLAY,
      };
    },
  },
  {
    kind: "unassigned",
    severity: "degraded",
    hides: ["overlay-missing"],
    *find({ cluster, overlay }) {
      if (cluster?.hasAssignment !== false || (overlay?.refusals.length ?? 0) > 0) return;
      yield {
        object: "overlay",
        cause: "no leader has given this node its part of the overlay yet",
        remedy: "see whether a master is alive: `dcos-net node ls`",
        ...(overlay?.hasSucceeded === false && { severity: "failing", impact: NO_OVERLAY }),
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
        cause: "it has not been set up yet",
        remedy: `wait some seconds; then ${SEE_LOG}`,
        impact: NO_OVERLAY,
      };
    },
  },
  {
    kind: "overlay-refused",
    severity: "degraded",
    *find({ overlay }) {
      for (const { overlay: name, said } of overlay?.refusals ?? []) {
        yield {
          object: name === undefined ? "overlay" : `overlay ${name}`,
          cause: `the leader gave this node ${name === undefined ? "nothing" : "no part of it"}: ${said}`,
          remedy:
            "free what nodes hold that are gone for good: `dcos-net node ls` shows them, `dcos-net node forget ID` frees",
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
          remedy: "see what it has, and what is in the way: `dcos-net overlay show`",
        };
      }
    },
  },
  {
    kind: "changed-by-others",
    severity: "degraded",
    *find({ overlay }) {
      for (const { object, times, sysctl } of overlay?.repairs ?? []) {
        if (times < AGAIN_AND_AGAIN) continue;
        const key = sysctl?.replaceAll("/", ".");
        yield {
          object: key ?? object,
          cause: `another program has ${key === undefined ? "undone this" : "changed it"} ${times} times within minutes; the agent puts it back each time`,
          remedy:
            key === undefined
              ? "find that program: a firewall script, another network manager, or configuration management"
              : `find who sets it: \`grep -rs ${key} /etc/sysctl.conf /etc/sysctl.d /run/sysctl.d /usr/lib/sysctl.d\`; let that say 1, or be silent`,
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
        object: "leadership of the overlay",
        cause: cluster.leadership,
        remedy: "compare what the masters are set to: `dcos-net config show`",
      };
    },
  },
  {
    kind: "node-copied",
    severity: "degraded",
    *find({ cluster }) {
      if (cluster?.hasDouble !== true) return;
      yield {
        object: "this node",
        cause: "another node uses this node's id, as a host does that was copied with its disk",
        remedy: "on the copy remove the id file in `state_dir`, and start its agent again",
      };
    },
  },
];
