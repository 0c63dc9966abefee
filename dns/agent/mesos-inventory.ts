import type { FactView } from "../../facts/view.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { isEndMarker } from "../../inventory/report-order.ts";
import { findSource, type Task, taskKey } from "../../inventory/task.ts";
import { DEFAULT_MESOS_AGENT_PORT } from "../../lib/dcos/mesos-agent-port.ts";
import type { MesosState, StateAgent, StateFramework, StateTask } from "../mesos/state.ts";

export type MesosView = Pick<FactView, "snapshot" | "taskReports" | "hasMasterStream">;

/**
 * Removes the tasks that their own nodes have seen end. A master still lists such a task while its Mesos agent is down,
 * and the task's address may belong to another container by then.
 */
export function removeEndedTasks(state: MesosState, view: MesosView): MesosState {
  const { registrations } = view.snapshot().inventory;
  return keepTasks(state, (key) => registrations.has(key) || !view.taskReports(key).some(isEndMarker));
}

/**
 * Adds the inventory's running tasks on the Mesos agents that `state` lacks. A master that has just started knows no
 * task until the agents have registered again, and there is no state at all while every master is down.
 */
export function addMissingAgents(state: MesosState, view: MesosView): MesosState {
  const known = new Set(state.agents.map(({ id }) => id));
  return addTasks(state, view, (_, { agent }) => !known.has(agent.id));
}

/**
 * Brings the tasks of an outdated state up to date. A node can lose its own master while the others keep working. If no
 * node has a working master, a task that the inventory lacks may still be running.
 */
export function updateTasks(state: MesosState, view: MesosView): MesosState {
  const { registrations } = view.snapshot().inventory;
  const kept = view.hasMasterStream() ? keepTasks(state, (key) => registrations.has(key)) : state;
  const known = new Set(kept.frameworks.flatMap(({ tasks }) => tasks.map(keyOf)));
  return addTasks(kept, view, (key) => !known.has(key));
}

function keyOf({ frameworkId, id }: StateTask): string {
  return taskKey({ frameworkId, taskId: id });
}

function keepTasks(state: MesosState, isKept: (key: string) => boolean): MesosState {
  const frameworks = state.frameworks.map((each) => ({
    ...each,
    tasks: each.tasks.filter((task) => isKept(keyOf(task))),
  }));
  return { ...state, frameworks };
}

function addTasks(state: MesosState, view: MesosView, isMissing: (key: string, task: Task) => boolean): MesosState {
  const tasks = [...view.snapshot().inventory.registrations.values()]
    .filter((fact) => isMissing(fact.key, fact.body) && fact.body.state === "running" && isReachable(fact))
    .map(({ body }) => body)
    .filter((task) => findSource(task) === "mesos");
  if (tasks.length === 0) return state;
  const hosts = new Map(tasks.map(({ agent }) => [agent.id, agent.addresses[0]]));
  for (const { id } of state.agents) hosts.delete(id);
  const agents = hosts.entries().map(
    ([id, host]): StateAgent => ({
      id,
      endpoint: host === undefined ? undefined : { host, port: DEFAULT_MESOS_AGENT_PORT },
    }),
  );
  const frameworks = Map.groupBy(tasks, ({ framework }) => framework.name)
    .entries()
    .map(([name, each]): StateFramework => ({ name, scheduler: undefined, tasks: each.map(toStateTask) }));
  return { ...state, agents: [...state.agents, ...agents], frameworks: [...state.frameworks, ...frameworks] };
}

function toStateTask({ id, name, framework, agent, agentPorts, discovery, addresses, ports, mode }: Task): StateTask {
  const discoveryPorts = (discovery?.ports ?? []).map(({ number, protocol, name = "" }) => ({
    number,
    protocol,
    name,
  }));
  return {
    id,
    name,
    frameworkId: framework.id,
    agentId: agent.id,
    ports: agentPorts,
    discovery: discovery?.name ? { name: discovery.name, ports: discoveryPorts } : undefined,
    addresses: { netinfo: addresses.map(({ address }) => address), docker: [], mesos: [] },
    mappings: ports.flatMap(({ host, container }) => (host && container ? { host, container } : [])),
    isBridged: mode === "bridge",
  };
}
