import { isEndMarker } from "../../facts/choose.ts";
import type { FactView } from "../../facts/view.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { findSource, type Task, taskKey } from "../../inventory/task.ts";
import { DEFAULT_MESOS_AGENT_PORT } from "../../lib/dcos/mesos-agent-port.ts";
import type { MesosState, StateAgent, StateFramework, StateTask } from "../mesos/state.ts";

export type MesosView = Pick<FactView, "snapshot" | "taskReports">;

/**
 * Removes the tasks that their own nodes have seen end. A master still lists such a task while its Mesos agent is down,
 * and the task's address may belong to another container by then.
 */
export function removeEndedTasks(state: MesosState, view: MesosView): MesosState {
  const { registrations } = view.snapshot().inventory;
  const hasEnded = ({ frameworkId, id }: StateTask): boolean => {
    const key = taskKey({ frameworkId, taskId: id });
    return !registrations.has(key) && Iterator.from(view.taskReports(key)).some(isEndMarker);
  };
  const frameworks = state.frameworks.map((each) => ({ ...each, tasks: each.tasks.filter((task) => !hasEnded(task)) }));
  return { ...state, frameworks };
}

/**
 * Adds the inventory's running tasks on the Mesos agents that `state` lacks. A master that has just started knows no
 * task until the agents have registered again, and there is no state at all while every master is down.
 */
export function addMissingAgents(state: MesosState, view: MesosView): MesosState {
  const known = new Set(state.agents.map(({ id }) => id));
  const tasks = [...view.snapshot().inventory.registrations.values()]
    .filter((fact) => !known.has(fact.body.agent.id) && fact.body.state === "running" && isReachable(fact))
    .map(({ body }) => body)
    .filter((task) => findSource(task) === "mesos");
  if (tasks.length === 0) return state;
  const agents = new Map(tasks.map(({ agent }) => [agent.id, agent.addresses[0]]))
    .entries()
    .map(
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
