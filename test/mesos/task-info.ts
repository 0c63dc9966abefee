import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { TEST_LIMIT_MS } from "../support/wait.ts";

export const CONTAINERIZERS = ["mesos", "docker"] as const;
/** A pod is a task group under the default executor of the Mesos containerizer. */
export const KINDS = [...CONTAINERIZERS, "pod"] as const;
export type Kind = (typeof KINDS)[number];

export const PORT = 8080;
export const IMAGE = "mesos-task";

export interface TaskSpec {
  /** The task's name, which is also the name of its virtual IP on port 80. */
  readonly name: string;
  readonly kind: Kind;
  /** Defaults to `dcos`. An empty list selects the host's network, and `bridge` is Docker's own bridge. */
  readonly networks?: readonly string[];
  readonly hostPort?: number;
  /** Adds a TCP health check. */
  readonly isChecked?: boolean;
  /** The name of a pod's second task, which listens on the next port. */
  readonly sidecar?: string;
}

const RESOURCES = [
  { name: "cpus", type: "SCALAR", scalar: { value: 1 } },
  { name: "mem", type: "SCALAR", scalar: { value: 256 } },
  { name: "disk", type: "SCALAR", scalar: { value: 1 } },
];

/** The image has only BusyBox, so Docker tasks run the host's programs, like the other tasks. */
const VOLUMES = ["/usr", "/lib", "/lib64", dirname(process.execPath), import.meta.dir]
  .filter((path) => existsSync(path))
  .map((path) => ({ host_path: path, container_path: path, mode: "RO" }));

/** Builds the offer operation that launches server.ts as task `id`. */
export function buildLaunch(spec: TaskSpec, id: string, agentId: string, frameworkId: string): object {
  const container = buildContainer(spec);
  const task = buildTask(spec, id, agentId, PORT);
  if (spec.kind !== "pod") return { type: "LAUNCH", launch: { task_infos: [{ ...task, container }] } };
  const ids = { executor_id: { value: id }, framework_id: { value: frameworkId } };
  const executor = { type: "DEFAULT", ...ids, resources: RESOURCES, container };
  const { sidecar } = spec;
  const tasks = [task];
  if (sidecar !== undefined)
    tasks.push(buildTask({ name: sidecar, kind: "pod" }, `${id}-${sidecar}`, agentId, PORT + 1));
  return { type: "LAUNCH_GROUP", launch_group: { executor, task_group: { tasks } } };
}

function buildTask({ name, hostPort, isChecked }: TaskSpec, id: string, agentId: string, port: number): object {
  const argv = [process.execPath, join(import.meta.dir, "server.ts"), id, port];
  const labels = { labels: [{ key: "VIP_0", value: `/${name}:80` }] };
  const ports = { name: "ports", type: "RANGES", ranges: { range: [{ begin: hostPort, end: hostPort }] } };
  const timing = { delay_seconds: 0, interval_seconds: 1, grace_period_seconds: TEST_LIMIT_MS / 1000 };
  return {
    name,
    task_id: { value: id },
    agent_id: { value: agentId },
    resources: hostPort === undefined ? RESOURCES : [...RESOURCES, ports],
    command: { value: `exec ${argv.join(" ")}` },
    discovery: { visibility: "CLUSTER", name, ports: { ports: [{ number: port, protocol: "tcp", labels }] } },
    // A test ends the grace period by closing its connections to the task.
    kill_policy: { grace_period: { nanoseconds: TEST_LIMIT_MS * 1e6 } },
    ...(isChecked && { health_check: { type: "TCP", tcp: { port }, ...timing } }),
  };
}

function buildContainer({ kind, networks = ["dcos"], hostPort }: TaskSpec): object {
  const mappings = {
    port_mappings: hostPort === undefined ? [] : [{ host_port: hostPort, container_port: PORT, protocol: "tcp" }],
  };
  if (kind !== "docker") return { type: "MESOS", network_infos: networks.map((name) => ({ name, ...mappings })) };
  if (networks.includes("bridge"))
    return { type: "DOCKER", docker: { image: IMAGE, network: "BRIDGE", ...mappings }, volumes: VOLUMES };
  const docker = { image: IMAGE, network: networks.length === 0 ? "HOST" : "USER", ...mappings };
  return { type: "DOCKER", docker, volumes: VOLUMES, network_infos: networks.map((name) => ({ name })) };
}
