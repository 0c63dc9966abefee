import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule, RuleMatch } from "../../../agent/health/rule.ts";
import { isHostUp, type ReachObservations, type UnreachableNode } from "../../../agent/health/unreachable.ts";
import { formatList } from "../../../lib/log.ts";

const MAX_NODES_SHOWN = 3;

export interface VipObservations extends ReachObservations {
  readonly vips?: ObservedVips;
}

export interface ObservedVips {
  /** The data plane error, if any. */
  readonly problem?: string;
  /** Messages about the first few invalid or conflicting labels. */
  readonly labels: readonly string[];
  /** The number of further messages. */
  readonly omittedLabels?: number;
  /** Virtual IPs that worked, and whose labels are now refused. */
  readonly stopped?: readonly { readonly vip: string; readonly reason: string }[];
  /** Virtual IPs with no available backend. */
  readonly idle: readonly IdleVip[];
  /** True if the node uses the socket data plane and has a closed network. */
  readonly isBlockedByClosedNetworks?: boolean;
}

export interface IdleVip {
  /** For example, `web.marathon:80`. */
  readonly vip: string;
  readonly tasks: number;
  readonly unhealthy: number;
  /** Number of tasks drained by an operator. */
  readonly drained: number;
  readonly stopping: number;
  /** Number of unreachable tasks. */
  readonly lost: number;
  /** IDs of the nodes whose unreachable tasks remain backends, because the virtual IP has no other task. */
  readonly keptNodes?: readonly string[];
}

export const VIP_RULES: readonly DiagnosisRule<VipObservations>[] = [
  {
    kind: "vips-failing",
    severity: "failing",
    isOwnFailure: true,
    *find({ vips }) {
      if (vips?.problem === undefined) return;
      yield {
        object: "virtual IPs",
        cause: vips.problem,
        remedy:
          "fix the reported problem, or choose another data plane with `dcos-net config set l4lb DATAPLANE`; to check kernel support, run `dcos-net preflight`",
        impact: "virtual IPs may be unreachable or route to stopped tasks",
      };
    },
  },
  {
    kind: "vip-idle",
    severity: "failing",
    area: "application",
    *find({ vips, missing = [] }) {
      for (const idle of vips?.idle ?? []) {
        yield {
          object: idle.vip,
          subjects: subjectsOf("vip", idle.vip),
          impact: `connections to ${idle.vip} are refused or time out`,
          ...(idle.keptNodes === undefined ? diagnoseIdleVip(idle) : diagnoseKeptBackends(idle.keptNodes, missing)),
          ...(idle.keptNodes !== undefined && { isSymptom: true }),
          scope: idle.vip,
        };
      }
    },
  },
  {
    kind: "vip-refused",
    severity: "failing",
    area: "application",
    *find({ vips }) {
      for (const { vip, reason } of vips?.stopped ?? []) {
        yield {
          object: vip,
          subjects: [],
          cause: `the label of this virtual IP is refused: ${reason}`,
          remedy: "move the virtual IP and its clients to an unused address, or remove the label",
          impact: `connections to ${vip} no longer reach its tasks`,
        };
      }
    },
  },
  {
    kind: "vip-closed",
    severity: "notice",
    *find({ vips }) {
      if (vips?.isBlockedByClosedNetworks !== true) return;
      yield {
        object: "virtual IPs",
        cause: "the socket data plane connects containers directly to backends",
        remedy: "use nftables or ipvs on this node: `dcos-net config set l4lb nftables`",
        impact: "containers on this node cannot use virtual IPs to enter or leave a closed network",
      };
    },
  },
  {
    kind: "vip-label",
    severity: "notice",
    area: "application",
    *find({ vips }) {
      for (const label of vips?.labels ?? []) {
        yield {
          object: "virtual IPs",
          cause: label,
          subjects: [],
          remedy: "correct the label or the task's networks, then verify the result with `dcos-net vip ls`",
        };
      }
      if (vips?.omittedLabels === undefined) return;
      yield {
        object: "virtual IPs",
        cause: `and ${vips.omittedLabels} more ${vips.omittedLabels === 1 ? "problem" : "problems"} with labels`,
        subjects: [],
        remedy: "correct the listed labels to see the others; `dcos-net status --json` lists up to 20",
      };
    },
  },
];

function diagnoseKeptBackends(
  nodes: readonly string[],
  missing: readonly UnreachableNode[],
): Omit<RuleMatch, "object"> {
  const observed = nodes.map((id) => missing.find(({ node }) => node === id));
  const names = formatList(
    nodes.map((id, index) => observed[index]?.name ?? id),
    MAX_NODES_SHOWN,
  );
  const [noun, verb] = nodes.length === 1 ? ["node", "does"] : ["nodes", "do"];
  const isDown = observed.every((node) => node !== undefined && isHostUp(node) === false);
  return {
    cause: `all backends are on ${noun} ${names}, ${isDown ? `which ${verb} not respond` : "and this node cannot reach them"}`,
    remedy: `see the findings for ${noun} ${names}, or start a task on another node`,
  };
}

function diagnoseIdleVip({ tasks, unhealthy, drained, stopping, lost }: IdleVip): {
  readonly cause: string;
  readonly remedy: string;
} {
  const all = tasks === 1 ? "the only task is" : tasks === 2 ? "both tasks are" : `all ${tasks} tasks are`;
  if (unhealthy === tasks) {
    return {
      cause: `${all} unhealthy`,
      remedy: "find the unhealthy tasks with `dcos-net ps`, then fix the cause of their failing health checks",
    };
  }
  if (drained === tasks)
    return {
      cause: `${all} drained by an operator`,
      remedy:
        "list the drains with `dcos-net drain ls`, then cancel each one by repeating its drain command with --off",
    };
  if (stopping === tasks)
    return {
      cause: `${all} stopping`,
      remedy: "start another task, or wait for the service to restart",
    };
  const states = [
    [unhealthy, "unhealthy"],
    [drained, "drained"],
    [stopping, "stopping"],
    [lost, "unreachable"],
  ] as const;
  const reasons = states.flatMap(([count, state]) =>
    count === 0 ? [] : `${count} ${count === 1 ? "is" : "are"} ${state}`,
  );
  return {
    cause: `none of the ${tasks} tasks is available: ${reasons.join(" and ")}`,
    remedy: "check the backends with `dcos-net vip ls`, then restore at least one task or cancel its drain",
  };
}
