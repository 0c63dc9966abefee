import type { ContainerInspection } from "../../../inventory/adapters/docker/container.ts";
import { containerToTask } from "../../../inventory/adapters/docker/task.ts";
import { buildTasks } from "../../../inventory/adapters/nomad/tasks.ts";
import { podmanContainerToTask } from "../../../inventory/adapters/podman/task.ts";
import type { Task, TaskAgent } from "../../../inventory/task.ts";

// Builds tasks with the real adapters.

export type Labels = Readonly<Record<string, string>>;

export interface Container {
  readonly name: string;
  readonly address: string;
  readonly labels: Labels;
  readonly isPaused?: boolean;
  readonly agent?: TaskAgent;
}

const AGENT: TaskAgent = { id: "n1", addresses: ["10.0.0.1"] };
const OVERLAYS = { find: () => ({ name: "dcos", closed: false }) };

const hashOf = ({ name, address }: Container): string => Bun.SHA256.hash(`${name} ${address}`, "hex");

function inspect(container: Container): ContainerInspection {
  const { name, address, labels, isPaused } = container;
  return {
    Id: hashOf(container),
    Name: `/${name}`,
    State: { Status: isPaused ? "paused" : "running" },
    Config: { Labels: labels, ExposedPorts: { "80/tcp": {} } },
    HostConfig: { NetworkMode: "dcos" },
    NetworkSettings: { Networks: { dcos: { IPAddress: address } } },
  };
}

export function dockerTasks(container: Container): Task[] {
  return [containerToTask(inspect(container), container.agent ?? AGENT, false, OVERLAYS) ?? []].flat();
}

export function podmanTasks(container: Container): Task[] {
  return [podmanContainerToTask(inspect(container), container.agent ?? AGENT, OVERLAYS) ?? []].flat();
}

/** The container's name is that of the job, its group and its service. */
export function nomadTasks(namespace: string, container: Container): readonly Task[] {
  const { name, address, labels, isPaused, agent = AGENT } = container;
  const id = hashOf(container).replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, "$1-$2-$3-$4-$5");
  const names = { id, job: name, group: namespace, taskGroup: name };
  const record = { ...names, name, network: "dcos", addresses: [address], aliases: [], link: "veth" };
  const allocation = {
    ...{ id, namespace, job: name, group: name, modifyIndex: 1, phase: "running" as const, addresses: [address] },
    ...{ hasOwnNetwork: true, ports: [], hasServices: true, hasChecks: true, hasConsulLabels: false },
  };
  const services = [{ id: name, name, address, port: 80, labels }];
  const state = { allocation, services, checks: [{ service: name, isPassing: !isPaused }], previous: [] };
  return buildTasks([record], state, { agent, overlays: OVERLAYS, isCurrent: true }).tasks;
}

export function composeLabels(project: string, service: string, isOneOff = false): Labels {
  const own = { project, service, oneoff: isOneOff ? "True" : "False" };
  return Object.fromEntries(Object.entries(own).map(([key, value]) => [`com.docker.compose.${key}`, value]));
}

export function composeTask(project: string, service: string, labels: Labels, more: Partial<Container> = {}): Task {
  const container = { name: `${project}-${service}-1`, address: "9.0.1.6", ...more };
  return dockerTasks({ ...container, labels: { ...labels, ...composeLabels(project, service) } })[0] as Task;
}
