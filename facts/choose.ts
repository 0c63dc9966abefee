import type { ChoiceContext, FactHead } from "./kind.ts";
import type { Task } from "./task.ts";

/** A task that the owner saw. Key: `keyOfTask`. */
export interface TaskFact extends FactHead {
  readonly kind: "task";
  readonly body: Task;
}

/**
 * One fact for one task: the newest word that is backed, whoever said it. A word is backed
 *
 * 1. of the task's own node: while that node is alive;
 * 2. of a Mesos master: while the node of the task's agent isn't one that can't be reached. It outlives the node that
 *    said it: masters gone change nothing. What is older than the newest complete snapshot of the leading master counts
 *    only of the node that has that snapshot.
 *
 * When the newest word is that the task has ended, nothing is shown.
 */
export function chooseTask(candidates: Iterable<TaskFact>, context: ChoiceContext): TaskFact | undefined {
  let best: TaskFact | undefined;
  for (const fact of candidates) if (backing(fact, context) === "backed") best = newer(best, fact);
  return best === undefined || isEnd(best) ? undefined : best;
}

/** Of a task that isn't shown, the last word if that is of a node that can't be reached: whether it still runs, nobody
 *  knows. Nothing when a node that is alive knows all tasks of its agent. */
export function chooseLostTask(candidates: Iterable<TaskFact>, context: ChoiceContext): TaskFact | undefined {
  let last: TaskFact | undefined;
  for (const fact of candidates) if (backing(fact, context) !== "outdated") last = newer(last, fact);
  return last === undefined || isEnd(last) || backing(last, context) !== "lost" ? undefined : last;
}

function backing(fact: TaskFact, context: ChoiceContext): "backed" | "lost" | "outdated" {
  const { observer, agent } = fact.body;
  if (observer === "node") return context.livenessOf(fact.owner) === "alive" ? "backed" : "lost";
  const { master } = context;
  if (master !== undefined && master.owner !== fact.owner && momentOf(fact) <= master.since * 1000) return "outdated";
  return context.isLost(agent) ? "lost" : "backed";
}

/** When the state that a fact reports began, microseconds since 1970; without a date, when it was observed. */
export function momentOf({ body, observedAt }: TaskFact): number {
  return body.at ?? observedAt * 1000;
}

/** True for the word that a task has ended, which is said while another node takes it for alive. */
export function isEnd({ body }: Pick<TaskFact, "body">): boolean {
  return body.state === "terminal" && body.at !== undefined;
}

/** The later word of two; of equally late ones that of the task's own node, an end, the one observed last, and that of
 *  the owner whose id sorts first. */
function newer(a: TaskFact | undefined, b: TaskFact): TaskFact {
  if (a === undefined) return b;
  const order =
    momentOf(a) - momentOf(b) ||
    Number(a.body.observer === "node") - Number(b.body.observer === "node") ||
    Number(isEnd(a)) - Number(isEnd(b)) ||
    a.observedAt - b.observedAt;
  return order === 0 ? (a.owner < b.owner ? a : b) : order > 0 ? a : b;
}
