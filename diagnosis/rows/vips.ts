import type { Row } from "../row.ts";

export interface VipObservations {
  readonly vips?: VipsSeen;
}

export interface VipsSeen {
  /** Why the kernel doesn't balance as it should. */
  readonly problem?: string;
  /** Labels that can't be used, and contradictions, in sentences; the first of them. */
  readonly labels: readonly string[];
  /** Virtual IPs that send connections nowhere. */
  readonly idle: readonly IdleSeen[];
}

export interface IdleSeen {
  /** `web.marathon:80`. */
  readonly vip: string;
  readonly tasks: number;
  readonly unhealthy: number;
  /** Operators drain them. */
  readonly drained: number;
  /** On nodes that can't be reached. */
  readonly lost: number;
}

export const VIP_ROWS: readonly Row<VipObservations>[] = [
  {
    kind: "vips-failing",
    severity: "failing",
    *find({ vips }) {
      if (vips?.problem === undefined) return;
      yield {
        object: "virtual IPs",
        cause: vips.problem,
        remedy: "see what this kernel can: `dcos-net preflight`",
        impact: "virtual IPs may not answer, or lead to tasks that have ended",
      };
    },
  },
  {
    kind: "vip-idle",
    severity: "failing",
    *find({ vips }) {
      for (const idle of vips?.idle ?? []) {
        yield {
          object: idle.vip,
          ...whyIdle(idle),
          impact: `connections to ${idle.vip} are refused, or time out`,
          scope: idle.vip,
        };
      }
    },
  },
  {
    kind: "vip-label",
    severity: "notice",
    *find({ vips }) {
      for (const label of vips?.labels ?? []) {
        yield {
          object: "virtual IPs",
          cause: label,
          remedy: "correct the label; `dcos-net vip ls` shows what came of it",
        };
      }
    },
  },
];

function whyIdle({ tasks, unhealthy, drained, lost }: IdleSeen): { readonly cause: string; readonly remedy: string } {
  const all = tasks === 1 ? "its only task is" : `all ${tasks} tasks are`;
  if (unhealthy === tasks) {
    return {
      cause: `${all} unhealthy by their own health check`,
      remedy: "see what the check says, and mend the task: `dcos-net task ls` tells where it runs",
    };
  }
  if (drained === tasks)
    return { cause: `${all} drained by an operator`, remedy: "see who, and call it off: `dcos-net drain ls`" };
  if (lost === tasks)
    return { cause: `${all} on nodes that can't be reached`, remedy: "see which: `dcos-net node ls`" };
  const parts = [`${unhealthy} unhealthy`, `${drained} drained`, `${lost} on nodes that can't be reached`];
  return {
    cause: `none of its ${tasks} tasks gets connections: ${parts.filter((part) => !part.startsWith("0")).join(", ")}`,
    remedy: "see each: `dcos-net vip ls`",
  };
}
