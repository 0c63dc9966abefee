import { isOnOverlay } from "../inventory/container.ts";
import { markUnreachable, prefer } from "../inventory/reachable.ts";
import type { WorkloadRecord, WorkloadReport } from "../inventory/record.ts";
import { isEndMarker, pickNewer, type Report, stateTimestamp } from "../inventory/report-order.ts";
import { copyIdentity, type Task } from "../inventory/task.ts";
import type { ChoiceContext } from "./kind.ts";

/** A record's first task. */
interface Candidate extends Report {
  readonly fact: WorkloadReport;
}

/**
 * Selects the latest valid record of a workload, from any owner, and flags the workload if it is unreachable. Returns
 * undefined if that record marks its task as ended.
 */
export function chooseWorkload(facts: readonly WorkloadReport[], context: ChoiceContext): WorkloadReport | undefined {
  const reports: Candidate[] = [];
  for (const fact of facts) {
    const { owner, observedAt, body } = fact;
    if (body.tasks[0] !== undefined) reports.push({ fact, owner, observedAt, body: body.tasks[0] });
  }
  if (reports.length === 0) return chooseContainer(facts, context);
  const valid = reports.filter((report) => !isOutdated(report, context) && !isOverruled(report, reports, context));
  const hostOf = ({ owner, body }: Candidate) => context.hostOf(owner, body);
  // The reports name different hosts if a task has moved.
  const competing = valid.length > 1 ? prefer(valid, (report) => hostOf(report) !== "silent") : valid;
  const best = competing.reduce<Candidate | undefined>(pickNewer, undefined);
  if (best === undefined || isEndMarker(best)) return undefined;
  const host = hostOf(best);
  const fact = complete(best, reports, facts, context);
  const hasPath = host === "serving" || (host === "host-only" && !context.needsTunnel(best.body));
  return (context.probeResultOf(fact.key) ?? hasPath) ? fact : markUnreachable(fact);
}

/** Only its own node reports a container without a task. */
function chooseContainer([fact]: readonly WorkloadReport[], context: ChoiceContext): WorkloadReport | undefined {
  if (fact?.body.containerId === undefined || context.hasLeft(fact.owner)) return undefined;
  const host = context.hostOf(fact.owner);
  const hasPath = host === "serving" || (host === "host-only" && !isAttachedToOverlay(fact.body));
  return (context.probeResultOf(fact.key) ?? hasPath) ? fact : markUnreachable(fact);
}

function isAttachedToOverlay({ container, leased }: WorkloadRecord): boolean {
  return leased !== undefined || container?.networks.some(isOnOverlay) === true;
}

/** The last result of `complete` for each record. The view detects changes by object identity. */
const completed = new WeakMap<WorkloadReport, WorkloadReport>();

/** Adds the paths from this node, and what only the task's own node knows. */
function complete(
  chosen: Candidate,
  reports: readonly Candidate[],
  facts: readonly WorkloadReport[],
  context: ChoiceContext,
): WorkloadReport {
  const { fact } = chosen;
  const first = withKnownIdentity(chosen, reports);
  const tasks = fact.body.tasks.map((task, index) => context.addPaths(index === 0 ? first : task));
  const local = facts.length === 1 ? undefined : findLocalParts(chosen, facts, context);
  if (local === undefined && tasks.every((task, index) => task === fact.body.tasks[index])) return fact;
  const { container, leased, hostPorts } = local ?? {};
  const parts = { ...(container && { container }), ...(leased && { leased }), ...(hostPorts && { hostPorts }) };
  const body = { ...fact.body, tasks, ...parts };
  const previous = completed.get(fact);
  const result = previous !== undefined && Bun.deepEquals(previous.body, body) ? previous : { ...fact, body };
  completed.set(fact, result);
  return result;
}

/** Returns the record of the task's host, if a Mesos master's report has superseded it or it has no task. */
function findLocalParts(
  chosen: Candidate,
  facts: readonly WorkloadReport[],
  context: ChoiceContext,
): WorkloadRecord | undefined {
  if (chosen.body.observer === "node") return undefined;
  const others = facts.filter(
    ({ owner, body }) =>
      owner !== chosen.owner &&
      (body.container ?? body.leased ?? body.hostPorts) !== undefined &&
      context.runsTask(owner, chosen.body),
  );
  return others.sort((a, b) => b.observedAt - a.observedAt || (a.owner < b.owner ? -1 : 1))[0]?.body;
}

/**
 * Some saved reports have no labels, and a Mesos master does not report those of a pod. The labels of a Mesos task
 * never change, so they come from the task's own node if possible, and otherwise from any report that has some.
 */
function withKnownIdentity(chosen: Candidate, reports: readonly Candidate[]): Task {
  if (reports.length === 1) return chosen.body;
  const known = reports.filter(
    ({ body }) => (body.identity ?? body.executor) && body.agent.id === chosen.body.agent.id,
  );
  const own = known.filter(({ body }) => body.observer === "node");
  const source = (own.length > 0 ? own : known).reduce<Candidate | undefined>(pickNewer, undefined);
  return source === undefined ? chosen.body : copyIdentity(source.body, chosen.body);
}

/**
 * - A node's report outlives its agent, until the node leaves or a live node takes over the Mesos agent.
 * - A master's report outlives the master, until another node publishes a later complete snapshot.
 */
function isOutdated(report: Report, context: ChoiceContext): boolean {
  const { owner, body } = report;
  if (body.observer === "node")
    return !context.isCurrent(owner) && (context.hasLeft(owner) || context.hasAuthority(body.agent.id));
  const { master } = context;
  return master !== undefined && master.owner !== owner && stateTimestamp(report) <= master.since * 1000;
}

/**
 * A master that loses contact with a task changes the state but not its timestamp. The task's node wins that tie only
 * while it can still observe the task.
 */
function isOverruled(report: Report, reports: readonly Report[], context: ChoiceContext): boolean {
  if (report.body.observer !== "node" || isEndMarker(report) || context.isCurrent(report.owner)) return false;
  return reports.some(
    (other) =>
      other.body.observer === "master" &&
      other.body.state !== report.body.state &&
      stateTimestamp(other) === stateTimestamp(report) &&
      !isOutdated(other, context),
  );
}
