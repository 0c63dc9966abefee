import { formatIp, tryParseIp } from "../../lib/address.ts";
import { extractL7Labels } from "../l7-labels.ts";
import type { Health, NetworkMode, Task, TaskAddress, TaskState } from "../task.ts";
import { taskShape } from "../task-shape.ts";
import { type LocalAgent, localFrameworkId, nodePorts, publishedPorts } from "./agent.ts";
import { applyPortLabels, containerPorts, isVipLabel, type PortMap } from "./docker-ports.ts";

/** The fields used from `GET /containers/{id}/json` (Docker Engine API 1.24 and later). */
export interface ContainerInspection {
  readonly Id: string;
  readonly Name: string;
  readonly State: {
    readonly Status: string;
    readonly Health?: { readonly Status: string } | undefined;
  };
  readonly Config: {
    readonly Labels?: Readonly<Record<string, string>> | null;
    readonly ExposedPorts?: Readonly<Record<string, unknown>> | null;
  };
  readonly HostConfig: { readonly NetworkMode?: string | undefined };
  readonly NetworkSettings: {
    readonly Ports?: PortMap | null;
    readonly Networks?: Readonly<Record<string, NetworkInspection | undefined>> | null;
  };
}

interface NetworkInspection {
  readonly IPAddress?: string;
  readonly GlobalIPv6Address?: string;
}

/**
 * Converts a container to a task. Returns undefined if the container has no dcos-net labels, is not running, or is a
 * Mesos task, which the Mesos sources report. `stopping` is true if the container has received a stop signal. Throws a
 * ShapeError for an invalid label.
 */
export function containerToTask(
  container: ContainerInspection,
  agent: LocalAgent,
  stopping: boolean,
): Task | undefined {
  const labels = container.Config.Labels ?? {};
  const state = containerState(container, stopping);
  if (state === undefined || !shouldRegister(labels)) return undefined;
  const mode = containerNetworkMode(container);
  const ports = applyPortLabels(containerTaskPorts(container, mode, agent), labels);
  const framework = labels["dcos.framework"] || "docker";
  const l7 = extractL7Labels(Object.entries(labels));
  const task: Task = {
    id: container.Id,
    framework: { id: localFrameworkId("docker", agent, framework), name: framework },
    name: labels["dcos.task"] || container.Name.replace(/^\//, ""),
    discovery: { visibility: "cluster", ports: publishedPorts(ports) },
    agent,
    addresses: mode === "host" ? agent.addresses.map((address) => ({ address })) : containerAddresses(container),
    mode,
    runtime: "docker",
    ports,
    agentPorts: nodePorts(ports),
    ...(l7 !== undefined && { l7 }),
    state,
    health: containerHealth(container),
    observer: "node",
  };
  return taskShape(task, "");
}

function shouldRegister(labels: Readonly<Record<string, string>>): boolean {
  if (labels["MESOS_TASK_ID"] !== undefined) return false;
  const hasL7Labels = extractL7Labels(Object.entries(labels)) !== undefined;
  return hasL7Labels || labels["dcos.task"] !== undefined || Object.keys(labels).some(isVipLabel);
}

function containerState({ State: { Status } }: ContainerInspection, stopping: boolean): TaskState | undefined {
  if (Status === "running" || Status === "paused") return stopping ? "killing" : "running";
  return Status === "restarting" ? "preparing" : undefined;
}

/** A container is unhealthy while it is paused or until its health check passes. */
function containerHealth({ State: { Status, Health: check } }: ContainerInspection): Health {
  if (Status === "paused") return "unhealthy";
  if (check === undefined || check.Status === "none" || check.Status === "") return "unknown";
  return check.Status === "healthy" ? "healthy" : "unhealthy";
}

function containerNetworkMode({ HostConfig, NetworkSettings }: ContainerInspection): NetworkMode {
  const mode = HostConfig.NetworkMode ?? "default";
  if (mode === "host") return "host";
  if (mode === "default" || mode === "bridge") return "bridge";
  return Object.values(NetworkSettings.Ports ?? {}).some((bindings) => (bindings ?? []).length > 0)
    ? "bridge"
    : "container";
}

/** In host mode, the image's exposed ports are node ports and have no mappings. */
function containerTaskPorts({ Config, NetworkSettings }: ContainerInspection, mode: NetworkMode, agent: LocalAgent) {
  const exposed = Object.fromEntries(Object.keys(Config.ExposedPorts ?? {}).map((name) => [name, null]));
  const published = mode === "host" ? {} : (NetworkSettings.Ports ?? {});
  return containerPorts({ ...exposed, ...published }, (hostIp) => isReachable(hostIp, agent));
}

/** Returns true if other nodes can reach a port bound to this address. */
function isReachable(hostIp: string, agent: LocalAgent): boolean {
  return (
    hostIp === "" || hostIp === "0.0.0.0" || hostIp === "::" || agent.addresses.includes(canonicalizeIp(hostIp) ?? "")
  );
}

function containerAddresses({ NetworkSettings }: ContainerInspection): TaskAddress[] {
  return Object.entries(NetworkSettings.Networks ?? {})
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([network, { IPAddress = "", GlobalIPv6Address = "" } = {}]) =>
      [IPAddress, GlobalIPv6Address].flatMap((text) => {
        const address = canonicalizeIp(text);
        return address === undefined ? [] : [{ address, network }];
      }),
    );
}

function canonicalizeIp(text: string): string | undefined {
  const ip = tryParseIp(text);
  return ip === undefined ? undefined : formatIp(ip);
}
