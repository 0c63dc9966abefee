import type { Cancel, Clock } from "../../../lib/clock.ts";
import { asList, type JsonObject, readMember, stringOrUndefined } from "../../../lib/formats/lenient-json.ts";
import { asRecord } from "../../../lib/formats/object.ts";
import { taskKey } from "../../task.ts";
import { type MesosCluster, readAgent, readEndedKeys, readFramework, readTasks } from "./cluster.ts";
import { readId } from "./task-json.ts";
import { readTask, updateTask } from "./task-read.ts";

/** How long unconfirmed tasks remain published. */
export interface GracePeriods {
  /**
   * Applies if the master expects the task's agent to return (`recovered_agents`) or has lost contact with the agent.
   * Mesos itself waits 10 minutes for such agents (`--agent_reregister_timeout`).
   */
  readonly expectedMs: number;
  /** Applies if the task's agent is missing from a new snapshot. The agent was removed or is about to reregister. */
  readonly unmentionedMs: number;
  /** Applies if the task is still missing after its agent has reregistered. */
  readonly registeredMs: number;
}

const DEFAULT_GRACE_PERIODS: GracePeriods = { expectedMs: 600_000, unmentionedMs: 60_000, registeredMs: 1000 };

/**
 * Applies a master's SUBSCRIBE events to a MesosCluster.
 * A new leader knows no tasks until their agents reregister, so a task missing from a snapshot remains as unconfirmed.
 * The task is removed when:
 * - its agent registers without the task (TASK_ADDED arrives just before or after AGENT_ADDED);
 * - it is listed as unreachable or completed;
 * - its agent or framework is removed; or
 * - its grace period expires.
 */
export class MesosEvents {
  readonly #cluster: MesosCluster;
  readonly #clock: Clock;
  readonly #gracePeriods: GracePeriods;
  readonly #onExpiry: () => void;
  /** Monotonic expiry time of each unconfirmed task, by key. */
  readonly #unconfirmed = new Map<string, number>();
  /** Monotonic deadline for each recovered agent to reregister, by ID. */
  readonly #awaited = new Map<string, number>();
  #registered = new Set<string>();
  #cancel: Cancel = () => {};

  /** `onExpiry` is called after expired tasks have been removed. */
  constructor(
    cluster: MesosCluster,
    clock: Clock,
    onExpiry: () => void,
    gracePeriods: GracePeriods = DEFAULT_GRACE_PERIODS,
  ) {
    this.#cluster = cluster;
    this.#clock = clock;
    this.#onExpiry = onExpiry;
    this.#gracePeriods = gracePeriods;
  }

  /** Number of published tasks that the master has not confirmed. */
  get unconfirmed(): number {
    return this.#unconfirmed.size;
  }

  /** True if the master is not waiting for any agent to reregister. */
  get isComplete(): boolean {
    return this.#awaited.size === 0;
  }

  isRegistered(agent: string): boolean {
    return this.#registered.has(agent);
  }

  /** Applies one event, yielding between steps so that other work can run. Ignores irrelevant event types. */
  *apply(event: JsonObject): Generator<void, void> {
    const type = stringOrUndefined(event["type"]) ?? "";
    const body = asRecord(event[type.toLowerCase()]);
    if (type === "SUBSCRIBED") yield* this.#applySnapshot(body["get_state"]);
    else if (type === "TASK_ADDED") this.#handleTaskAdded(body["task"]);
    else if (type === "TASK_UPDATED") this.#handleTaskUpdated(body);
    else if (type === "AGENT_ADDED") this.#handleAgentAdded(asRecord(body["agent"]));
    else if (type === "AGENT_REMOVED") this.#handleAgentRemoved(readId(body["agent_id"]) ?? "");
    else if (type === "FRAMEWORK_ADDED" || type === "FRAMEWORK_UPDATED") this.#updateFramework(body["framework"]);
    else if (type === "FRAMEWORK_REMOVED") {
      this.#cluster.removeFramework(readFramework(body["framework_info"])?.id ?? "");
    }
  }

  /** Applies the stream's initial snapshot. Missing tasks are removed only at the end. */
  *#applySnapshot(getState: unknown): Generator<void, void> {
    const frameworks = asList(readMember(getState, "get_frameworks", "frameworks"))
      .map((framework) => readFramework(readMember(framework, "framework_info")))
      .filter((framework) => framework !== undefined);
    for (const framework of frameworks) this.#cluster.putFramework(framework);
    const registered = this.#putAgents(asList(readMember(getState, "get_agents", "agents")), "agent_info");
    this.#registered = registered;
    const recovered = this.#putAgents(asList(readMember(getState, "get_agents", "recovered_agents")));
    const expected = this.#clock.monotonic() + this.#gracePeriods.expectedMs;
    const before = new Map(this.#awaited);
    this.#awaited.clear();
    for (const id of recovered) this.#awaited.set(id, before.get(id) ?? expected);
    const listed = new Set<string>();
    for (const task of readTasks(getState)) {
      const key = this.#cluster.putTask(task);
      listed.add(key);
      this.#unconfirmed.delete(key);
      yield;
    }
    const removed = new Set<string>();
    for (const key of readEndedKeys(getState)) {
      removed.add(key);
      yield;
    }
    for (const key of this.#cluster.keys()) {
      if (!listed.has(key)) this.#handleMissingTask(key, removed.has(key), registered, recovered);
    }
    const known = new Set([...registered, ...recovered]);
    this.#cluster.retain(known, new Set(frameworks.map(({ id }) => id)));
    this.#schedule();
  }

  stop(): void {
    this.#cancel();
  }

  #putAgents(agents: readonly unknown[], ...infoPath: readonly string[]): Set<string> {
    const ids = new Set<string>();
    for (const agent of agents) {
      const entry = readAgent(readMember(agent, ...infoPath), readMember(agent, "pid"));
      if (entry === undefined) continue;
      this.#cluster.putAgent(entry);
      ids.add(entry.id);
    }
    return ids;
  }

  #handleMissingTask(
    key: string,
    ended: boolean,
    registered: ReadonlySet<string>,
    recovered: ReadonlySet<string>,
  ): void {
    const agentId = this.#cluster.task(key)?.agentId ?? "";
    if (ended || registered.has(agentId)) this.#remove(key);
    else
      this.#markUnconfirmed(
        key,
        recovered.has(agentId) ? this.#gracePeriods.expectedMs : this.#gracePeriods.unmentionedMs,
      );
  }

  #handleTaskAdded(value: unknown): void {
    const task = readTask(value);
    if (task !== undefined) this.#unconfirmed.delete(this.#cluster.putTask(task));
  }

  #handleTaskUpdated(body: JsonObject): void {
    const frameworkId = readId(body["framework_id"]) ?? "";
    const key = taskKey({ frameworkId, taskId: readId(readMember(body, "status", "task_id")) ?? "" });
    const task = this.#cluster.task(key);
    if (task === undefined) return;
    this.#unconfirmed.delete(key);
    this.#cluster.putTask(updateTask(task, body));
    if (body["state"] === "TASK_UNREACHABLE") {
      // Mesos sends no event for an unreachable agent, so infer the agent's state from its task.
      this.#registered.delete(task.agentId);
      this.#markUnconfirmed(key, this.#gracePeriods.expectedMs);
    }
    this.#schedule();
  }

  #handleAgentAdded(agent: JsonObject): void {
    const entry = readAgent(agent["agent_info"], agent["pid"]);
    if (entry === undefined) return;
    this.#cluster.putAgent(entry);
    this.#awaited.delete(entry.id);
    this.#registered.add(entry.id);
    const until = this.#clock.monotonic() + this.#gracePeriods.registeredMs;
    for (const key of this.#cluster.keys(entry.id)) {
      const before = this.#unconfirmed.get(key);
      if (before !== undefined) this.#unconfirmed.set(key, Math.min(before, until));
    }
    this.#schedule();
  }

  #handleAgentRemoved(id: string): void {
    this.#awaited.delete(id);
    this.#registered.delete(id);
    this.#cluster.removeAgent(id);
  }

  #updateFramework(value: unknown): void {
    const framework = readFramework(readMember(value, "framework_info"));
    if (framework !== undefined) this.#cluster.putFramework(framework);
  }

  #remove(key: string): void {
    this.#unconfirmed.delete(key);
    this.#cluster.removeTask(key);
  }

  /** Keeps an existing deadline, so that repeated failovers cannot keep a dead task published. */
  #markUnconfirmed(key: string, graceMs: number): void {
    if (!this.#unconfirmed.has(key)) this.#unconfirmed.set(key, this.#clock.monotonic() + graceMs);
  }

  /** Sets the timer to the earliest deadline. */
  #schedule(): void {
    this.#cancel();
    this.#cancel = () => {};
    let next = Number.POSITIVE_INFINITY;
    for (const until of this.#unconfirmed.values()) if (until < next) next = until;
    for (const until of this.#awaited.values()) if (until < next) next = until;
    if (next === Number.POSITIVE_INFINITY) return;
    this.#cancel = this.#clock.schedule(Math.max(0, next - this.#clock.monotonic()), () => this.#expire());
  }

  #expire(): void {
    const now = this.#clock.monotonic();
    for (const [key, until] of [...this.#unconfirmed]) if (until <= now) this.#remove(key);
    for (const [id, until] of [...this.#awaited]) if (until <= now) this.#awaited.delete(id);
    this.#schedule();
    this.#onExpiry();
  }
}
