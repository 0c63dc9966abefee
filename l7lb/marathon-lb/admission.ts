import { isReachable } from "../../inventory/reachable.ts";
import type { RegisteredTask, Task } from "../../inventory/task.ts";
import type { DefinedCheck, Definition, TaskVerdict } from "./application.ts";
import { findVerdict } from "./verdicts.ts";

// Decides which tasks of an application receive traffic. docs/reference/l7.md#task-health describes the rules.

export interface AdmissionPolicy {
  /** True if a task needs Marathon's health and readiness results. Otherwise HAProxy's check decides. */
  readonly requiresResults: boolean;
  /** True if the tasks come from Marathon, so that tasks and results are always equally recent. */
  readonly isStandalone: boolean;
  /** False while Marathon is unreachable. */
  readonly isCurrent: boolean;
}

export interface Candidate {
  readonly fact: RegisteredTask;
  /** The definition of the task's own application. */
  readonly definition: Definition | undefined;
  /** The reason why the task is drained, if it is. */
  readonly drain: string | undefined;
}

export interface Admission {
  /** The reason why the task receives no new connections. Absent if it does. */
  readonly reason?: string;
  /** True if `mustProve` replaces `reason` on ports that HAProxy checks. */
  readonly isProvable?: boolean;
  /** The task must pass HAProxy's check, if the port has one, before it receives traffic. */
  readonly mustProve?: boolean;
  /** HAProxy's check belongs to another version of the application and does not apply to the task. */
  readonly skipsCheck?: boolean;
}

/** If no task is admitted, the tasks with the lowest rank are admitted, because all requests would fail otherwise. */
const RANK = { passed: 0, replacement: 1, failedReplacement: 2, lost: 3, stale: 4 } as const;

interface Judgment extends Admission {
  readonly rank?: number | undefined;
}

interface Situation extends AdmissionPolicy {
  /** The `checkId` of the definition that configures HAProxy's check. */
  readonly checkId: string | undefined;
  /** True if a task has stopped since Marathon's results were read. */
  readonly isReplacing: boolean;
}

/** Returns the admission of each candidate, in order. */
export function admitTasks(
  candidates: readonly Candidate[],
  checkId: string | undefined,
  policy: AdmissionPolicy,
): Admission[] {
  const situation = { ...policy, checkId, isReplacing: !policy.isStandalone && hasStoppedTask(candidates) };
  const judgments = candidates.map((candidate) => judge(candidate, situation));
  const isAnyAdmitted = judgments.some(({ reason }) => reason === undefined);
  const lowest = isAnyAdmitted ? -1 : Math.min(...judgments.flatMap(({ rank }) => rank ?? []));
  return judgments.map(({ rank, ...admission }) => {
    if (rank !== lowest) return admission;
    return { mustProve: rank === RANK.stale, skipsCheck: admission.skipsCheck === true };
  });
}

/** Returns true if a task is known to be healthy and ready, so that it can replace another task. */
export function isProven(candidate: Candidate, policy: AdmissionPolicy): boolean {
  const { fact, definition, drain } = candidate;
  const verdict = findVerdict(definition, fact.body.id);
  if (drain !== undefined || isStopping(fact.body, verdict) || fact.body.health === "unhealthy") return false;
  if (isUnreachable(fact, verdict, policy)) return false;
  const health = findHealth(fact.body, definition, verdict);
  const isReady = verdict === undefined ? definition?.hasReadinessCheck !== true : verdict.readiness === "ready";
  return isReady && (health === "healthy" || health === "unchecked");
}

function judge(candidate: Candidate, situation: Situation): Judgment {
  const { fact, definition, drain } = candidate;
  const verdict = findVerdict(definition, fact.body.id);
  const checkId = verdict?.checkId ?? definition?.checkId;
  const skipsCheck = checkId !== undefined && situation.checkId !== undefined && checkId !== situation.checkId;
  if (isStopping(fact.body, verdict)) return { reason: "stopping", skipsCheck };
  if (drain !== undefined) return { reason: drain, skipsCheck };
  const judgment = { ...judgeResults(candidate, verdict, situation, skipsCheck), skipsCheck };
  if (!isUnreachable(fact, verdict, situation)) return judgment;
  return { reason: "node unreachable", skipsCheck, rank: judgment.reason === undefined ? RANK.lost : undefined };
}

/** Marathon's verdict counts only without a cluster, because the nodes' probes know more than Marathon does. */
function isUnreachable(
  fact: RegisteredTask,
  verdict: TaskVerdict | undefined,
  { isStandalone }: AdmissionPolicy,
): boolean {
  return !isReachable(fact) || (isStandalone && verdict?.state === "unreachable");
}

function judgeResults(
  { fact: { body: task }, definition }: Candidate,
  verdict: TaskVerdict | undefined,
  situation: Situation,
  skipsCheck: boolean,
): Judgment {
  if (task.health === "unhealthy") {
    return { reason: "health check not passed", rank: rankUnhealthyReport(definition, verdict, situation) };
  }
  const health = findHealth(task, definition, verdict);
  const admitted = { mustProve: health !== "healthy" && health !== "unchecked" };
  const isListPending = situation.isCurrent && definition?.tasks !== undefined;
  if (verdict === undefined && !isListPending) return admitted;
  if (situation.requiresResults || skipsCheck) {
    if (health === "unhealthy") return hold("failing Marathon's health check", RANK.failedReplacement, situation);
    if (health === "starting") {
      const isProvable = !situation.isCurrent && !skipsCheck && verdict?.readiness === "ready";
      return { ...hold("waiting for Marathon's health check", RANK.replacement, situation), isProvable };
    }
  }
  const readiness = verdict?.readiness ?? (definition?.hasReadinessCheck === true ? "waiting" : "ready");
  if (readiness === "ready" || !situation.requiresResults) return admitted;
  const reason = readiness === "waiting" ? "waiting for Marathon's readiness check" : "not ready";
  return hold(reason, RANK.replacement, situation);
}

/**
 * Marathon stops an old task only after its replacement passes, and Mesos can report the stop before the result is
 * read. The replacement is then among the tasks that are held back.
 */
function hold(reason: string, rank: number, { isReplacing, isCurrent }: Situation): Judgment {
  return { reason, rank: isReplacing ? rank : isCurrent ? undefined : RANK.stale };
}

/** The result of a Mesos check can reach Marathon before it reaches this node. */
function rankUnhealthyReport(
  definition: Definition | undefined,
  verdict: TaskVerdict | undefined,
  { isCurrent, isReplacing }: Situation,
): number | undefined {
  if (!isCurrent || definition?.checks.some(isMesosCheck) !== true) return undefined;
  if (verdict?.health === "healthy" && verdict.readiness === "ready") return RANK.passed;
  return isReplacing ? RANK.failedReplacement : undefined;
}

function findHealth(
  task: Task,
  definition: Definition | undefined,
  verdict: TaskVerdict | undefined,
): TaskVerdict["health"] {
  const checks = definition?.checks ?? [];
  // Marathon only relays the results of Mesos checks.
  if (task.health === "healthy" && checks.every(isMesosCheck)) return "healthy";
  return verdict?.health ?? (checks.length === 0 ? "unchecked" : "starting");
}

/** Returns true if Marathon's last response lists a serving task that no longer runs. */
function hasStoppedTask(candidates: readonly Candidate[]): boolean {
  const running = new Set(candidates.flatMap(({ fact: { body } }) => (body.state === "running" ? [body.id] : [])));
  return [...new Set(candidates.map(({ definition }) => definition))].some((definition) =>
    Object.entries(definition?.tasks ?? {}).some(([id, verdict]) => isServing(verdict) && !running.has(id)),
  );
}

function isServing({ state, health, readiness }: TaskVerdict): boolean {
  return state === "running" && readiness === "ready" && health !== "starting" && health !== "unhealthy";
}

function isStopping(task: Task, verdict: TaskVerdict | undefined): boolean {
  return task.state === "killing" || verdict?.state === "killing";
}

function isMesosCheck({ protocol }: DefinedCheck): boolean {
  return protocol.startsWith("MESOS_") || protocol === "COMMAND";
}
