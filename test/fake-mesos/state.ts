import {
  type AgentSpec,
  agentInfo,
  agentOf,
  containerStatus,
  type FrameworkSpec,
  frameworkOf,
  id,
  type Json,
  type TaskSpec,
  taskOf,
} from "./json.ts";

export interface UpdateSpec {
  readonly task: string;
  readonly framework: string;
  /** The state reported in the task status. */
  readonly state: string;
  /** The task's latest state, if newer than the status. */
  readonly latest?: string;
  /** Additional status fields, such as `healthy` and `container_status`. */
  readonly more?: Json;
}

const FROM_MASTER = { source: "SOURCE_MASTER" };
const FINAL = /^TASK_(FINISHED|FAILED|KILLED|LOST|ERROR|DROPPED|GONE|GONE_BY_OPERATOR)$/;

/** A master's cluster state. Each mutation returns the events to send to subscribers. */
export class MasterState {
  readonly #agents = new Map<string, AgentSpec>();
  readonly #recovered = new Map<string, AgentSpec>();
  readonly #frameworks = new Map<string, FrameworkSpec>();
  readonly #tasks = new Map<string, Json>();
  readonly #unreachable = new Map<string, Json>();
  readonly #completed = new Map<string, Json>();
  #timestamp = 1_700_000_000;

  getMetrics(): Json {
    const value = [...this.#tasks.values()].filter((task) => task["state"] === "TASK_RUNNING").length;
    return { type: "GET_METRICS", get_metrics: { metrics: [{ name: "master/tasks_running", value }] } };
  }

  /** Returns the `get_state` field of SUBSCRIBED and GET_STATE. */
  getState(): Json {
    return {
      get_tasks: {
        tasks: [...this.#tasks.values()],
        unreachable_tasks: [...this.#unreachable.values()],
        completed_tasks: [...this.#completed.values()],
      },
      get_executors: { executors: [] },
      get_frameworks: { frameworks: [...this.#frameworks.values()].map(frameworkOf), completed_frameworks: [] },
      get_agents: {
        agents: [...this.#agents.values()].map(agentOf),
        recovered_agents: [...this.#recovered.values()].map(agentInfo),
      },
    };
  }

  /** Returns the parts of `/master/state` that Mesos-DNS reads, without resources. `leader` is HOST:PORT. */
  getV0State(leader: string): Json {
    const tasks = [...this.#tasks.values()].map(({ task_id, agent_id, framework_id, resources, ...rest }) => {
      const ids = { id: idIn(task_id), slave_id: idIn(agent_id), framework_id: idIn(framework_id) };
      return { ...ids, ...rest };
    });
    return {
      leader: `master@${leader}`,
      slaves: [...this.#agents.values()].map((spec) => ({ ...spec, pid: agentOf(spec)["pid"] })),
      recovered_slaves: [...this.#recovered.values()],
      frameworks: [...this.#frameworks.values()].map((spec) => ({
        ...spec,
        tasks: tasks.filter((task) => task.framework_id === spec.id),
      })),
    };
  }

  addAgent(spec: AgentSpec): Json[] {
    this.#recovered.delete(spec.id);
    this.#agents.set(spec.id, spec);
    return [{ type: "AGENT_ADDED", agent_added: { agent: agentOf(spec) } }];
  }

  addFramework(spec: FrameworkSpec): Json[] {
    this.#frameworks.set(spec.id, spec);
    return [{ type: "FRAMEWORK_ADDED", framework_added: { framework: frameworkOf(spec) } }];
  }

  launch(spec: TaskSpec): Json[] {
    const task = taskOf(spec);
    this.#tasks.set(keyOf(spec.framework, spec.id), task);
    return [{ type: "TASK_ADDED", task_added: { task } }];
  }

  update({ task: taskId, framework, state, latest = state, more = {} }: UpdateSpec): Json[] {
    const key = keyOf(framework, taskId);
    const task = this.#tasks.get(key) ?? this.#completed.get(key) ?? {};
    // The agent adds its own address to a status of the Docker executor that has none.
    const address = this.#agents.get(idIn(task["agent_id"]))?.pidAddress;
    const isDocker = (task["container"] as Json | undefined)?.["type"] === "DOCKER" && more !== FROM_MASTER;
    const filledIn = isDocker && address !== undefined && { container_status: containerStatus([address]) };
    const status = {
      task_id: id(taskId),
      state,
      agent_id: task["agent_id"],
      timestamp: this.#timestamp++,
      ...filledIn,
      ...more,
    };
    const earlier = (task["statuses"] as Json[] | undefined) ?? [];
    // Mesos keeps only the last of consecutive statuses with the same state.
    const statuses = [...(earlier.at(-1)?.["state"] === state ? earlier.slice(0, -1) : earlier), status];
    const updated = { ...task, state: latest, statuses };
    this.#tasks.delete(key);
    (FINAL.test(latest) ? this.#completed : this.#tasks).set(key, updated);
    return [{ type: "TASK_UPDATED", task_updated: { framework_id: id(framework), status, state: latest } }];
  }

  /** Kills all of the framework's tasks, including terminated ones, then removes the framework. */
  removeFramework(frameworkId: string): Json[] {
    const spec = this.#frameworks.get(frameworkId) ?? { id: frameworkId, name: "" };
    const killed = [...this.#tasks.values(), ...this.#completed.values()]
      .filter((task) => idIn(task["framework_id"]) === frameworkId)
      .flatMap((task) => {
        const latest = FINAL.test(String(task["state"])) ? String(task["state"]) : "TASK_KILLED";
        return this.update({ task: idIn(task["task_id"]), framework: frameworkId, state: "TASK_KILLED", latest });
      });
    this.#frameworks.delete(frameworkId);
    const framework_info = frameworkOf(spec)["framework_info"];
    return [...killed, { type: "FRAMEWORK_REMOVED", framework_removed: { framework_info } }];
  }

  /** Marks the agent's tasks as lost, then removes the agent. */
  removeAgent(agentId: string): Json[] {
    const lost = this.#tasksOf(agentId).flatMap((task) =>
      this.update({
        task: idIn(task["task_id"]),
        framework: idIn(task["framework_id"]),
        state: "TASK_LOST",
        more: FROM_MASTER,
      }),
    );
    this.#agents.delete(agentId);
    return [...lost, { type: "AGENT_REMOVED", agent_removed: { agent_id: id(agentId) } }];
  }

  /** Marks an unresponsive agent's tasks as unreachable. Emits no event for the agent itself. */
  loseAgent(agentId: string): Json[] {
    const events = this.#tasksOf(agentId).flatMap((task) => {
      const [framework, taskId] = [idIn(task["framework_id"]), idIn(task["task_id"])];
      const update = this.update({ task: taskId, framework, state: "TASK_UNREACHABLE", more: FROM_MASTER });
      this.#unreachable.set(keyOf(framework, taskId), this.#tasks.get(keyOf(framework, taskId)) ?? {});
      this.#tasks.delete(keyOf(framework, taskId));
      return update;
    });
    this.#agents.delete(agentId);
    return events;
  }

  /** Reregisters an agent. Task events precede the agent event. */
  reregister(spec: AgentSpec, tasks: readonly Json[]): Json[] {
    const added = tasks.map((task) => {
      const key = keyOf(idIn(task["framework_id"]), idIn(task["task_id"]));
      this.#unreachable.delete(key);
      this.#tasks.set(key, task);
      return { type: "TASK_ADDED", task_added: { task } };
    });
    return [...added, ...this.addAgent(spec)];
  }

  /** Returns the tasks that an agent would report when it reregisters. */
  tasksOf(agentId: string): readonly Json[] {
    return this.#tasksOf(agentId);
  }

  completedOn(agentId: string): readonly Json[] {
    return [...this.#completed.values()].filter((task) => idIn(task["agent_id"]) === agentId);
  }

  /** Returns a new leader's state after failover: frameworks and recovered agents only. */
  successor(): MasterState {
    const next = new MasterState();
    for (const spec of this.#frameworks.values()) next.#frameworks.set(spec.id, spec);
    for (const spec of this.#agents.values()) next.#recovered.set(spec.id, spec);
    next.#timestamp = this.#timestamp + 1000;
    return next;
  }

  #tasksOf(agentId: string): Json[] {
    return [...this.#tasks.values()].filter((task) => idIn(task["agent_id"]) === agentId);
  }
}

function keyOf(framework: string, task: string): string {
  return `${framework}\n${task}`;
}

function idIn(value: unknown): string {
  return String((value as Json | undefined)?.["value"]);
}
