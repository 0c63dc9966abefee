import type { ChoiceContext, FactHead } from "./kind.ts";
import { copyIdentity, type Task } from "./task.ts";

/** A task observed by the owner. Key: `keyOfTask`. */
export interface TaskFact extends FactHead {
  readonly kind: "task";
  readonly body: Task;
}

export type Report = Pick<TaskFact, "body" | "owner" | "observedAt">;

/**
 * Selects the latest valid report of a task, from any owner. Returns undefined if that report marks the task as ended.
 * - A report from the task's own node is valid while that node is alive.
 * - A Mesos master's report is valid unless the task's node is unreachable, so it survives the loss of the masters.
 * - If a master's report predates the latest complete master snapshot, the report is valid only if it comes from the
 *   node that published that snapshot.
 */
export function chooseTask(candidates: Iterable<TaskFact>, context: ChoiceContext): TaskFact | undefined {
  let best: TaskFact | undefined;
  const reports = [...candidates];
  for (const fact of reports) if (classifyReport(fact, context) === "backed") best = pickNewer(best, fact);
  return best === undefined || isEndMarker(best) ? undefined : complete(best, reports, context);
}

/**
 * Returns the last report of a task that is hidden because its node is unreachable. The task may still be running. The
 * view discards the result if a live node is authoritative for the task's agent.
 */
export function chooseLostTask(candidates: Iterable<TaskFact>, context: ChoiceContext): TaskFact | undefined {
  let last: TaskFact | undefined;
  const reports = [...candidates];
  for (const fact of reports) if (classifyReport(fact, context) !== "outdated") last = pickNewer(last, fact);
  if (last === undefined || isEndMarker(last) || classifyReport(last, context) !== "lost") return undefined;
  return complete(last, reports, context);
}

/** The last result of `complete` for each report. The view detects changes by object identity. */
const completed = new WeakMap<TaskFact, TaskFact>();

function complete(chosen: TaskFact, reports: readonly TaskFact[], context: ChoiceContext): TaskFact {
  const body = context.addPaths(withKnownIdentity(chosen, reports));
  if (body === chosen.body) return chosen;
  const previous = completed.get(chosen);
  const fact = previous !== undefined && Bun.deepEquals(previous.body, body) ? previous : { ...chosen, body };
  completed.set(chosen, fact);
  return fact;
}

/**
 * Older releases report no labels, and a Mesos master does not report those of a pod. The labels of a Mesos task never
 * change, so they come from the task's own node if possible, and otherwise from any report that has some.
 */
function withKnownIdentity(chosen: TaskFact, reports: readonly TaskFact[]): Task {
  if (reports.length === 1) return chosen.body;
  const known = reports.filter(
    ({ body }) => (body.identity ?? body.executor) && body.agent.id === chosen.body.agent.id,
  );
  const own = known.filter(({ body }) => body.observer === "node");
  const source = (own.length > 0 ? own : known).reduce<TaskFact | undefined>(pickNewer, undefined);
  return source === undefined ? chosen.body : copyIdentity(source.body, chosen.body);
}

function classifyReport(fact: TaskFact, context: ChoiceContext): "backed" | "lost" | "outdated" {
  const { observer } = fact.body;
  if (observer === "node") return context.livenessOf(fact.owner) === "alive" ? "backed" : "lost";
  const { master } = context;
  if (master !== undefined && master.owner !== fact.owner && stateTimestamp(fact) <= master.since * 1000)
    return "outdated";
  return context.isLost(fact.body) ? "lost" : "backed";
}

/** Returns when the reported state began, as Unix time in microseconds. Falls back to the observation time. */
export function stateTimestamp({ body, observedAt }: Report): number {
  return body.at ?? observedAt * 1000;
}

/**
 * Returns true for an end marker: a report that a task has ended. A node publishes the marker while another node still
 * reports the task as alive.
 */
export function isEndMarker({ body }: Pick<TaskFact, "body">): boolean {
  return body.state === "terminal" && body.at !== undefined;
}

/**
 * Returns the later report. Ties are broken by preferring, in order: a report from the task's own node, an end marker,
 * the later observation and the lower owner ID.
 */
export function pickNewer<R extends Report>(a: R | undefined, b: R): R {
  if (a === undefined) return b;
  const order =
    stateTimestamp(a) - stateTimestamp(b) ||
    Number(a.body.observer === "node") - Number(b.body.observer === "node") ||
    Number(isEndMarker(a)) - Number(isEndMarker(b)) ||
    a.observedAt - b.observedAt;
  return order === 0 ? (a.owner < b.owner ? a : b) : order > 0 ? a : b;
}
