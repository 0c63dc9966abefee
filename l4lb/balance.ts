import type { PortBalance } from "../facts/task.ts";
import { type Scheduler, WEIGHT_MAX } from "./service.ts";

/** Load balancing options from one task's labels. */
export interface Balance {
  readonly scheduler: Scheduler | undefined;
  /** Session affinity timeout in seconds. */
  readonly affinity: number | undefined;
  /** The weight of the task's backends while they are healthy. */
  readonly weight: number;
}

/** One day, in seconds. */
const AFFINITY_MAX = 86_400;

const SCHEDULERS: readonly Scheduler[] = ["wlc", "rr", "sh", "mh"];

/** Shared by all tasks without load balancing labels. */
const PLAIN: Balance = { scheduler: undefined, affinity: undefined, weight: 1 };

/** Parses a port's load balancing labels. Invalid labels are reported to `onProblem` and treated as unset. */
export function readBalance(
  said: PortBalance | undefined,
  onProblem: (label: string, problem: string) => void,
): Balance {
  if (said === undefined) return PLAIN;
  const { scheduler, affinity, weight } = said;
  const known = SCHEDULERS.find((name) => name === scheduler);
  if (scheduler !== undefined && known === undefined)
    onProblem("L4LB_SCHEDULER", `${JSON.stringify(scheduler)} is not one of ${SCHEDULERS.join(", ")}`);
  const number = (label: string, text: string | undefined, most: number): number | undefined => {
    if (text === undefined) return undefined;
    if (/^\d{1,6}$/.test(text) && Number(text) <= most) return Number(text);
    onProblem(label, `${JSON.stringify(text)} is not an integer from 0 to ${most}`);
    return undefined;
  };
  return {
    scheduler: known,
    affinity: number("L4LB_AFFINITY", affinity, AFFINITY_MAX),
    weight: number("L4LB_WEIGHT", weight, WEIGHT_MAX) ?? 1,
  };
}
