import type { Clock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { VIEW_PERMISSIONS } from "../adapters/mesos/http.ts";
import { Problems } from "../adapters/problems.ts";
import type { PolledSource, SourceSink, TaskDelta, TaskEnd } from "../adapters/source.ts";
import { isEndMarker } from "../report-order.ts";
import { keyOfTask, type Task, taskKey, taskRef } from "../task.ts";
import type { Reporter } from "./reporter.ts";
import type { TaskEnds } from "./task-ends.ts";

/** A difference between the two sources that lasts this long is not an update in transit. */
const LASTING_MS = 10_000;

export interface MesosAuthorityOptions {
  readonly source: PolledSource;
  readonly sink: Pick<Required<SourceSink>, "replace" | "change" | "problem" | "problemResolved">;
  readonly member: Reporter;
  readonly ends: Pick<TaskEnds, "endMissing" | "revive">;
  readonly clock: Clock;
  /** A task whose state is older than this time (`Task.at`) ended with the host's previous boot. */
  readonly rebootedAt: number | undefined;
}

/**
 * Decides which tasks of the local Mesos agent exist. The agent is the authority while it responds and shows its tasks.
 * Otherwise, the authority is a master with a working event stream. Without either, the last list stays. The decision
 * changes only what this node publishes, so its peers need no rule of their own.
 */
export class MesosAuthority implements SourceSink {
  readonly #options: MesosAuthorityOptions;
  readonly #problems: Problems;
  /** The agent's last list. */
  #polled = new Map<string, Task>();
  /** The published tasks. Undefined while the facts of the previous run are in place. */
  #published: Map<string, Task> | undefined;
  /** Tasks that a master reports as running, but the agent omits, with the monotonic time since when. */
  #hiddenByAgent = new Map<string, number>();
  /** The agent's tasks that a working master has never reported, with the monotonic time since when. */
  #hiddenByMaster = new Map<string, number>();
  #seenByMaster = new Set<string>();
  /** The published tasks that the master lacked in the last review. */
  #unconfirmed = new Set<string>();

  constructor(options: MesosAuthorityOptions) {
    const { sink } = options;
    this.#options = options;
    this.#problems = new Problems(
      (error) => sink.problem(error),
      (rest) => sink.problemResolved(rest),
    );
  }

  replace(tasks: readonly Task[]): void {
    this.#polled = new Map(tasks.map((task) => [keyOfTask(task), task]));
    this.#publishList([...[...this.#listPublished()].filter(([key]) => this.#isHidden(key)), ...this.#polled]);
  }

  change({ put, removed }: TaskDelta): void {
    for (const end of removed) this.#polled.delete(taskKey(end));
    for (const task of put) this.#polled.set(keyOfTask(task), task);
    this.#publishChange(put, removed);
  }

  confirmComplete(moment: number): void {
    const { source, member, ends } = this.#options;
    const { agents = [] } = source.authority();
    const published = this.#listPublished();
    const known = [...published.keys(), ...agents.flatMap((agent) => [...member.view.reportedByMasters(agent)])];
    const hidden = known.filter((key) => this.#isHidden(key));
    this.#hiddenByAgent = this.#track(hidden, this.#hiddenByAgent);
    this.#publishChange(
      [...this.#polled].flatMap(([key, task]) => (published.has(key) ? [] : task)),
      [...published].flatMap(([key, task]) => (this.#polled.has(key) ? [] : { ...taskRef(task), at: moment })),
    );
    for (const agent of agents)
      ends.endMissing(agent, moment, (key) => this.#polled.has(key) || this.#hiddenByAgent.has(key));
    // Executors may round timestamps to seconds, so a task that had not started can look as if it had ended.
    ends.revive(moment, (key) => this.#polled.has(key) || this.#isLasting(this.#hiddenByAgent.get(key)));
    this.#report("agent", this.#hiddenByAgent);
  }

  problem(error: NetError): void {
    this.#problems.note("source", error);
  }

  problemResolved(rest: NetError | undefined): void {
    this.#problems.set("source", rest);
  }

  /** Compares the published tasks with the masters' reports. Call this every few seconds. */
  review(): void {
    const { source, member } = this.#options;
    const pollers = (source.authority().agents ?? []).flatMap((agent) => member.view.listPollers(agent));
    this.#problems.set("shared", pollers.length > 1 ? sharedAgentError(pollers) : undefined);
    const earlier = this.#unconfirmed;
    this.#unconfirmed = new Set();
    const hasStream = member.view.hasMasterStream();
    if (hasStream && source.isCurrent()) {
      this.#checkMaster();
      return;
    }
    // Only a difference that lasted while both sources worked shows that the master cannot see a task.
    for (const [key, since] of this.#hiddenByMaster) if (!this.#isLasting(since)) this.#hiddenByMaster.delete(key);
    this.#problems.clear("master");
    if (hasStream) this.#followMaster(earlier);
  }

  #checkMaster(): void {
    const keys = [...this.#polled.keys()];
    const isSeen = (key: string): boolean => this.#seenByMaster.has(key) || this.#masterReports(key).length > 0;
    this.#seenByMaster = new Set(keys.filter(isSeen));
    const unseen = keys.filter((key) => !this.#seenByMaster.has(key));
    this.#hiddenByMaster = this.#track(unseen, this.#hiddenByMaster);
    this.#report("master", this.#hiddenByMaster);
  }

  /** One review is not enough, because a master can report an agent's return just before its tasks. */
  #followMaster(earlier: ReadonlySet<string>): void {
    const published = this.#listPublished();
    for (const [key, { state }] of published) {
      const isListed = this.#masterReports(key).some((task) => task.state !== "preparing" || state === "preparing");
      if (!isListed && !this.#hiddenByMaster.has(key)) this.#unconfirmed.add(key);
    }
    const gone = this.#unconfirmed.intersection(earlier);
    if (gone.size > 0) this.#publishList([...published].filter(([key]) => !gone.has(key)));
  }

  /** Mesos leaves out the tasks that its ACLs hide, whereas it lists a task that has ended. */
  #isHidden(key: string): boolean {
    const { source, rebootedAt = Number.NEGATIVE_INFINITY } = this.#options;
    if (this.#polled.has(key) || source.hasEnded(key)) return false;
    // An agent that is known to hide a task does not regain its authority when the master's stream breaks.
    return this.#masterReports(key, this.#isLasting(this.#hiddenByAgent.get(key))).some(
      ({ state, agent, at = 0 }) =>
        state !== "preparing" && at > rebootedAt && source.authority().agents?.includes(agent.id),
    );
  }

  #masterReports(key: string, includesStale = false): Task[] {
    const { id, view, publisher } = this.#options.member;
    return [
      ...view.taskReports(key).filter(({ owner }) => owner !== id),
      ...[...publisher.tasks.of(key)].map((body) => ({ owner: id, body })),
    ]
      .filter((report) => report.body.observer === "master" && !isEndMarker(report))
      .flatMap(({ owner, body }) => (includesStale || view.hasMasterStream(owner) ? body : []));
  }

  #listPublished(): ReadonlyMap<string, Task> {
    if (this.#published !== undefined) return this.#published;
    const { id, view } = this.#options.member;
    const own = view.ownedBy(id, "workload").flatMap(({ body }) => body.tasks);
    const saved = own.filter((body) => body.observer === "node" && body.at !== undefined && !isEndMarker({ body }));
    return new Map(saved.map((task) => [keyOfTask(task), task]));
  }

  #publishList(tasks: readonly (readonly [string, Task])[]): void {
    this.#published = new Map(tasks);
    this.#options.sink.replace([...this.#published.values()]);
  }

  /** The last report of a hidden task stays, because a master does not know the labels of a pod. */
  #publishChange(put: readonly Task[], missing: readonly TaskEnd[]): void {
    const removed = missing.filter((end) => !this.#isHidden(taskKey(end)));
    for (const end of removed) this.#published?.delete(taskKey(end));
    for (const task of put) this.#published?.set(keyOfTask(task), task);
    if (put.length + removed.length > 0) this.#options.sink.change({ put, removed });
  }

  #track(keys: readonly string[], before: ReadonlyMap<string, number>): Map<string, number> {
    const now = this.#options.clock.monotonic();
    return new Map(keys.map((key) => [key, before.get(key) ?? now]));
  }

  #isLasting(since: number | undefined): boolean {
    return since !== undefined && this.#options.clock.monotonic() - since >= LASTING_MS;
  }

  #report(side: "agent" | "master", hidden: ReadonlyMap<string, number>): void {
    const [key] = hidden.entries().find(([, since]) => this.#isLasting(since)) ?? [];
    this.#problems.set(side, key === undefined ? undefined : hiddenTaskError(side, key));
  }
}

function hiddenTaskError(side: "agent" | "master", key: string): NetError {
  const other = side === "agent" ? "master" : "agent";
  return new NetError("invalid", {
    tried: `see all tasks of this host at the Mesos ${side}`,
    reason: `it omits tasks that the Mesos ${other} reports, such as ${key.slice(0, 200)}, so the ${other}'s list applies`,
    remedy: `check that the agent is registered with the master, and ${VIEW_PERMISSIONS} in the ACLs of the Mesos ${side}`,
  });
}

/** Each node gives the tasks its own address, so their host ports can lead to the wrong host. */
function sharedAgentError(nodes: readonly string[]): NetError {
  return new NetError("invalid", {
    tried: "determine the host of the Mesos tasks",
    reason: `several nodes poll the same Mesos agent, such as ${nodes.toSorted().slice(0, 2).join(" and ")}`,
    remedy: "set mesos_agent on each node to the Mesos agent of that host",
  });
}
