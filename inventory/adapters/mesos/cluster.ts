import { formatIp, tryParseIp } from "../../../lib/address.ts";
import { KeyedValues } from "../../../lib/collections/keyed-values.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import { asList, readMember, stringOrUndefined } from "../../../lib/formats/lenient-json.ts";
import { asRecord } from "../../../lib/formats/object.ts";
import type { ShapeError } from "../../../lib/formats/shape.ts";
import { keyOfTask, type Observer, type Task, taskKey, taskRef } from "../../task.ts";
import { taskShape } from "../../task-shape.ts";
import type { TaskDelta, TaskEnd } from "../source.ts";
import { deriveTask, statusTimestamp } from "./task.ts";
import { readId } from "./task-json.ts";
import { indexExecutors, type MesosTask, readTask } from "./task-read.ts";
import { toV1Task } from "./task-v0.ts";

/** A Mesos agent's identity and address. */
export interface MesosAgentEntry {
  readonly id: string;
  readonly hostname: string;
  /** The address at which the master reaches the agent, taken from the libprocess PID (`slave(1)@10.0.0.5:5051`). */
  readonly pidAddress?: string;
}

/** Parses `agent_info` and `pid`. Returns undefined for an unregistered agent, which has no ID. */
export function readAgent(agentInfo: unknown, pid: unknown): MesosAgentEntry | undefined {
  const id = readId(readMember(agentInfo, "id"));
  if (!id) return undefined;
  const [, host = ""] = /@\[?([^\]]+?)\]?:\d+$/.exec(stringOrUndefined(pid) ?? "") ?? [];
  const ip = tryParseIp(host);
  const hostname = stringOrUndefined(readMember(agentInfo, "hostname")) ?? "";
  return ip === undefined ? { id, hostname } : { id, hostname, pidAddress: formatIp(ip) };
}

/** Parses `framework_info`. Returns undefined if it has no ID. */
export function readFramework(info: unknown): { readonly id: string; readonly name: string } | undefined {
  const id = readId(readMember(info, "id"));
  return id ? { id, name: stringOrUndefined(readMember(info, "name")) ?? "" } : undefined;
}

export interface ClusterOptions {
  readonly observer: Observer;
  /** Returns a hostname's addresses, or undefined while the lookup is pending. Dependent tasks wait for the result. */
  readonly lookup: (hostname: string) => readonly string[] | undefined;
  /** Called when a task cannot be published or has an unusable label, and with undefined after the problem ends. */
  readonly onProblem: (key: string, error: NetError | undefined) => void;
}

/**
 * Stores Mesos agents, frameworks and tasks. {@link publish} derives only the tasks affected since its last call, so
 * the cost of an event is independent of cluster size.
 */
export class MesosCluster {
  readonly #options: ClusterOptions;
  readonly #agents = new Map<string, MesosAgentEntry>();
  readonly #frameworks = new Map<string, string>();
  readonly #tasks = new KeyedValues<MesosTask>(({ frameworkId, id }) => taskKey({ frameworkId, taskId: id }));
  readonly #byAgent = new Map<string, Set<string>>();
  readonly #byFramework = new Map<string, Set<string>>();
  readonly #touched = new Set<string>();
  readonly #published = new KeyedValues(keyOfTask);
  /**
   * Tasks that ended since the last `publish`. Includes tasks that this node never published, because other nodes may
   * still report those tasks.
   */
  readonly #ends = new Map<string, TaskEnd>();
  /** Keys of the tasks that have a reported problem. */
  readonly #faulty = new Set<string>();

  constructor(options: ClusterOptions) {
    this.#options = options;
  }

  /** Tasks as last published. */
  published(): readonly Task[] {
    return this.#published.values();
  }

  /** True if changes are waiting for `publish`. */
  get hasChanges(): boolean {
    return this.#touched.size > 0;
  }

  get hasTasks(): boolean {
    return this.#tasks.size > 0;
  }

  /** Derives the affected tasks, up to the given limit, and returns the changes. */
  publish(maxTasks = Number.POSITIVE_INFINITY): TaskDelta {
    const put: Task[] = [];
    const removed: TaskEnd[] = [];
    let count = 0;
    for (const key of this.#touched) {
      if (count++ >= maxTasks) break;
      this.#touched.delete(key);
      const before = this.#published.get(key);
      const wasFaulty = this.#faulty.delete(key);
      const task = this.#derive(key);
      if (wasFaulty && !this.#faulty.has(key)) this.#options.onProblem(key, undefined);
      if (task === undefined) {
        const end = this.#ends.get(key) ?? (before && taskRef(before));
        if (end !== undefined) removed.push(end);
        this.#published.delete(key);
      } else if (before === undefined || !Bun.deepEquals(before, task, true)) {
        put.push(task);
        this.#published.set(key, task);
      }
      this.#ends.delete(key);
    }
    return { put, removed };
  }

  /** Returns the task keys of one agent, or of all agents. */
  keys(agentId?: string): readonly string[] {
    return [...(agentId === undefined ? this.#tasks.keys() : (this.#byAgent.get(agentId) ?? []))];
  }

  task(key: string): MesosTask | undefined {
    return this.#tasks.get(key);
  }

  /** Adds or replaces a task and returns its key. Removes a task that is in a terminal state. */
  putTask(task: MesosTask): string {
    const key = taskKey({ frameworkId: task.frameworkId, taskId: task.id });
    this.removeTask(key);
    if (task.state === "terminal") {
      this.#ends.set(key, { frameworkId: task.frameworkId, taskId: task.id, at: statusTimestamp(task) });
      return key;
    }
    this.#tasks.set(key, task);
    getOrCreateSet(this.#byAgent, task.agentId).add(key);
    getOrCreateSet(this.#byFramework, task.frameworkId).add(key);
    return key;
  }

  removeTask(key: string): void {
    this.#touched.add(key);
    const task = this.#tasks.get(key);
    if (task === undefined) return;
    this.#tasks.delete(key);
    unindex(this.#byAgent, task.agentId, key);
    unindex(this.#byFramework, task.frameworkId, key);
  }

  /** Keeps the previous PID address if the entry has none, as happens just after a master failover. */
  putAgent(agent: MesosAgentEntry): void {
    const pidAddress = agent.pidAddress ?? this.#agents.get(agent.id)?.pidAddress;
    this.#agents.set(agent.id, { ...agent, ...(pidAddress !== undefined && { pidAddress }) });
    this.#touch(this.#byAgent.get(agent.id));
  }

  /** Removes the agent with its tasks. */
  removeAgent(id: string): void {
    this.#agents.delete(id);
    for (const key of this.keys(id)) this.removeTask(key);
  }

  putFramework({ id, name }: { readonly id: string; readonly name: string }): void {
    if (this.#frameworks.get(id) === name) return;
    this.#frameworks.set(id, name);
    this.#touch(this.#byFramework.get(id));
  }

  /** Removes the framework with its tasks. */
  removeFramework(id: string): void {
    this.#frameworks.delete(id);
    for (const key of [...(this.#byFramework.get(id) ?? [])]) this.removeTask(key);
  }

  /** Removes agents and frameworks that are not in the given sets and have no tasks. */
  retain(agents: ReadonlySet<string>, frameworks: ReadonlySet<string>): void {
    for (const id of [...this.#agents.keys()]) {
      if (!agents.has(id) && !this.#byAgent.has(id)) this.#agents.delete(id);
    }
    for (const id of [...this.#frameworks.keys()]) {
      if (!frameworks.has(id) && !this.#byFramework.has(id)) this.#frameworks.delete(id);
    }
  }

  /** Host names of all agents. */
  hostnames(): Set<string> {
    return new Set([...this.#agents.values()].map(({ hostname }) => hostname));
  }

  /** Returns false while any agent is waiting for a hostname lookup. */
  allResolved(): boolean {
    return this.#agents.values().every((agent) => this.#addressesOf(agent) !== undefined);
  }

  /** Returns true if an agent has no PID address and therefore depends on this hostname. */
  needs(hostname: string): boolean {
    return this.#agents.values().some((agent) => agent.hostname === hostname && agent.pidAddress === undefined);
  }

  /** Marks the tasks on this host for recomputation. */
  hostnameChanged(hostname: string): void {
    for (const agent of this.#agents.values()) {
      if (agent.hostname === hostname) this.#touch(this.#byAgent.get(agent.id));
    }
  }

  #touch(keys: ReadonlySet<string> | undefined): void {
    for (const key of keys ?? []) this.#touched.add(key);
  }

  #derive(key: string): Task | undefined {
    const task = this.#tasks.get(key);
    if (task === undefined) return undefined;
    const agent = this.#agents.get(task.agentId);
    const frameworkName = this.#frameworks.get(task.frameworkId);
    const addresses = agent === undefined ? undefined : this.#addressesOf(agent);
    if (addresses === undefined || frameworkName === undefined) return undefined;
    const { observer, onProblem } = this.#options;
    let problem: NetError | undefined;
    const onLabelProblem = (error: ShapeError): void => {
      problem ??= unusableLabelError(task, error);
    };
    const context = { frameworkName, agent: { id: task.agentId, addresses }, observer, onLabelProblem };
    let derived: Task | undefined;
    try {
      derived = taskShape(deriveTask(task, context), "task");
    } catch (error) {
      problem = unpublishableTaskError(task, error);
    }
    if (problem !== undefined) {
      this.#faulty.add(key);
      onProblem(key, problem);
    }
    return derived;
  }

  /**
   * Prefers the PID address, which the master is known to reach. A hostname can resolve to 127.0.1.1, to another
   * network or not at all, so it only supplies additional addresses or serves as a fallback.
   */
  #addressesOf({ hostname, pidAddress }: MesosAgentEntry): readonly string[] | undefined {
    const found = this.#options.lookup(hostname);
    if (pidAddress === undefined) return found;
    const isSame = found?.includes(pidAddress) === true;
    const others = (found ?? []).filter((address) => isSame || isIpv6(address) !== isIpv6(pidAddress));
    return [pidAddress, ...others.filter((address) => address !== pidAddress)];
  }
}

function isIpv6(address: string): boolean {
  return address.includes(":");
}

/** The tasks of a `get_state`: `get_tasks.tasks` of a master, `get_tasks.launched_tasks` of an agent. */
export function* readTasks(getState: unknown): Generator<MesosTask, void> {
  const tasks = asRecord(readMember(getState, "get_tasks"));
  // A master's event stream does not describe executors, and a task must not change with the next snapshot.
  const executorOf = tasks["tasks"] === undefined ? indexExecutors(getState) : undefined;
  for (const item of asList(tasks["tasks"] ?? tasks["launched_tasks"])) {
    const task = readTask(toV1Task(item), executorOf);
    if (task !== undefined) yield task;
  }
}

/** Yields the keys of the tasks that a `get_state` lists as ended or unreachable. */
export function* readEndedKeys(getState: unknown): Generator<string, void> {
  for (const list of ["unreachable_tasks", "terminated_tasks", "completed_tasks"]) {
    for (const item of asList(readMember(getState, "get_tasks", list))) {
      const task = toV1Task(item);
      const frameworkId = readId(readMember(task, "framework_id")) ?? "";
      yield taskKey({ frameworkId, taskId: readId(readMember(task, "task_id")) ?? "" });
    }
  }
}

function unpublishableTaskError(task: MesosTask, error: unknown): NetError {
  return new NetError("invalid", {
    tried: `publish task ${task.id.slice(0, 100)} of framework ${task.frameworkId.slice(0, 100)}`,
    reason: messageOf(error),
    remedy: "correct the task's definition; until then, the task has no DNS records or virtual IPs",
    cause: error,
  });
}

function getOrCreateSet(index: Map<string, Set<string>>, id: string): Set<string> {
  const found = index.get(id);
  if (found !== undefined) return found;
  const added = new Set<string>();
  index.set(id, added);
  return added;
}

function unindex(index: Map<string, Set<string>>, id: string, key: string): void {
  const keys = index.get(id);
  keys?.delete(key);
  if (keys?.size === 0) index.delete(id);
}

function unusableLabelError(task: MesosTask, { at, problem }: ShapeError): NetError {
  return new NetError("invalid", {
    tried: `use label ${at.slice(0, 100)} of task ${task.id.slice(0, 100)}`,
    reason: problem,
    remedy: "correct the label and redeploy the task",
  });
}
