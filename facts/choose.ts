import { markUnreachable, prefer } from "../inventory/reachable.ts";
import { copyIdentity, type Task, type TaskReport } from "../inventory/task.ts";
import type { ChoiceContext, FactHead } from "./kind.ts";

/** A task observed by the owner. Key: `keyOfTask`. */
export interface TaskFact extends FactHead, TaskReport {}

export type Report = Pick<TaskFact, "body" | "owner" | "observedAt">;

/**
 * Selects the latest valid report of a task, from any owner, and flags the task if it is unreachable. Returns undefined
 * if that report marks the task as ended.
 */
export function chooseTask(candidates: Iterable<TaskFact>, context: ChoiceContext): TaskFact | undefined {
  const reports = [...candidates];
  const valid = reports.filter((fact) => !isOutdated(fact, context) && !isOverruled(fact, reports, context));
  const hostOf = ({ owner, body }: TaskFact) => context.hostOf(owner, body);
  // The reports name different hosts if a task has moved.
  const competing = valid.length > 1 ? prefer(valid, (fact) => hostOf(fact) !== "silent") : valid;
  const best = competing.reduce<TaskFact | undefined>(pickNewer, undefined);
  if (best === undefined || isEndMarker(best)) return undefined;
  const host = hostOf(best);
  const hasPath = host === "serving" || (host === "host-only" && !context.needsTunnel(best.body));
  const fact = complete(best, reports, context);
  return (context.probeResultOf(best) ?? hasPath) ? fact : markUnreachable(fact);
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
 * Some saved reports have no labels, and a Mesos master does not report those of a pod. The labels of a Mesos task
 * never change, so they come from the task's own node if possible, and otherwise from any report that has some.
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

/**
 * - A node's report outlives its agent, until the node leaves or a live node takes over the Mesos agent.
 * - A master's report outlives the master, until another node publishes a later complete snapshot.
 */
function isOutdated(fact: TaskFact, context: ChoiceContext): boolean {
  const { owner, body } = fact;
  if (body.observer === "node")
    return !context.isCurrent(owner) && (context.hasLeft(owner) || context.hasAuthority(body.agent.id));
  const { master } = context;
  return master !== undefined && master.owner !== owner && stateTimestamp(fact) <= master.since * 1000;
}

/**
 * A master that loses contact with a task changes the state but not its timestamp. The task's node wins that tie only
 * while it can still observe the task.
 */
function isOverruled(fact: TaskFact, reports: readonly TaskFact[], context: ChoiceContext): boolean {
  if (fact.body.observer !== "node" || isEndMarker(fact) || context.isCurrent(fact.owner)) return false;
  return reports.some(
    (other) =>
      other.body.observer === "master" &&
      other.body.state !== fact.body.state &&
      stateTimestamp(other) === stateTimestamp(fact) &&
      !isOutdated(other, context),
  );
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
