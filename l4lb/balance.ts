import type { PortBalance } from "../inventory/task.ts";
import { MAX_WEIGHT, type Scheduler } from "./service.ts";

/** Load balancing options from one task's labels. */
export interface BalanceOptions {
  readonly scheduler: Scheduler | undefined;
  /** Session affinity timeout in seconds. */
  readonly affinity: number | undefined;
  /** The weight of the task's backends while they are healthy. */
  readonly weight: number;
}

/** One day, in seconds. */
const MAX_AFFINITY = 86_400;

const SCHEDULERS: readonly Scheduler[] = ["wlc", "rr", "sh", "mh"];

/** Shared by all tasks without load balancing labels. */
const DEFAULT_OPTIONS: BalanceOptions = { scheduler: undefined, affinity: undefined, weight: 1 };

/** Parses a port's load balancing labels. Invalid labels are reported to `onProblem` and treated as unset. */
export function readBalance(
  labels: PortBalance | undefined,
  onProblem: (label: string, problem: string) => void,
): BalanceOptions {
  if (labels === undefined) return DEFAULT_OPTIONS;
  const { scheduler, affinity, weight, shared } = labels;
  if (shared !== undefined && shared !== "true" && shared !== "false")
    onProblem("L4LB_SHARED", `${JSON.stringify(shared)} is not true or false`);
  const validScheduler = SCHEDULERS.find((name) => name === scheduler);
  if (scheduler !== undefined && validScheduler === undefined)
    onProblem("L4LB_SCHEDULER", `${JSON.stringify(scheduler)} is not one of ${SCHEDULERS.join(", ")}`);
  const parseInteger = (label: string, text: string | undefined, max: number): number | undefined => {
    if (text === undefined) return undefined;
    if (/^\d{1,6}$/.test(text) && Number(text) <= max) return Number(text);
    onProblem(label, `${JSON.stringify(text)} is not an integer from 0 to ${max}`);
    return undefined;
  };
  return {
    scheduler: validScheduler,
    affinity: parseInteger("L4LB_AFFINITY", affinity, MAX_AFFINITY),
    weight: parseInteger("L4LB_WEIGHT", weight, MAX_WEIGHT) ?? 1,
  };
}
