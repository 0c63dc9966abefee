import { implyGroupLabel } from "../../../history/previous-release/group-label.ts";
import { canonicalizeIp } from "../../../lib/address.ts";
import { extractL7Labels } from "../../l7-labels.ts";
import { applyPortLabels, isVipLabel } from "../../port-labels.ts";
import type { NetworkMode, Task, TaskAddress, TaskPort, TaskState } from "../../task.ts";
import { taskShape } from "../../task-shape.ts";
import { type LocalAgent, localFrameworkId, nodePorts, publishedPorts } from "../agent.ts";
import type { LocalOverlays } from "../overlays.ts";
import {
  type ContainerInspection,
  containerAddresses,
  containerHealth,
  containerName,
  isMesosContainer,
  isOneOff,
  isRunning,
} from "./container.ts";
import { identifyContainer } from "./labels.ts";
import { containerPorts, type FindLocalPorts } from "./ports.ts";

/**
 * Converts a container to a task. Returns undefined if the container has no dcos-net labels, is not running, is a
 * one-off container, is excluded from its project, or is a Mesos task, which the Mesos sources report. `stopping` is
 * true if the container has received a stop signal. Throws a ShapeError for an invalid label.
 */
export function containerToTask(
  inspected: ContainerInspection,
  agent: LocalAgent,
  stopping: boolean,
  overlays: Pick<LocalOverlays, "find">,
  findLocalPorts: FindLocalPorts = () => undefined,
): Task | undefined {
  const container = addLocalPorts(omitGatewayPorts(inspected, overlays), overlays, findLocalPorts);
  const labels = container.Config.Labels ?? {};
  const state = containerState(container, stopping);
  const isReplica = !isOneOff(container) && container.unprepared !== "excluded";
  if (state === undefined || isMesosContainer(container) || !isReplica || !shouldRegister(labels)) return undefined;
  const mode = containerNetworkMode(container);
  const labeled = applyPortLabels(containerTaskPorts(container, mode, agent), labels);
  const ports = mode === "container" ? labeled.map((port) => shareIfPublished(port, container, agent)) : labeled;
  const framework = labels["dcos.framework"] || "docker";
  const l7 = extractL7Labels(Object.entries({ ...implyGroupLabel(container, overlays), ...labels }));
  const identity = identifyContainer(container);
  const task: Task = {
    id: container.Id,
    framework: { id: localFrameworkId("docker", agent, framework), name: framework },
    name: labels["dcos.task"] || containerName(container),
    discovery: { visibility: "cluster", ports: publishedPorts(ports) },
    agent,
    addresses:
      mode === "host" ? agent.addresses.map((address) => ({ address })) : routableAddresses(container, overlays),
    mode,
    runtime: "docker",
    ports,
    agentPorts: nodePorts(ports),
    ...(l7 !== undefined && { l7 }),
    ...(identity !== undefined && { identity }),
    state,
    health: containerHealth(container),
    observer: "node",
  };
  return taskShape(task, "");
}

/** On cluster networks, Docker reports the ports of its gateway link, but clients in the cluster use the overlay. */
function omitGatewayPorts(container: ContainerInspection, overlays: Pick<LocalOverlays, "find">): ContainerInspection {
  const addresses = containerAddresses(container);
  const isOwn = ({ address, network }: (typeof addresses)[number]): boolean =>
    overlays.find(address)?.closed === true || container.NetworkSettings.Networks?.[network]?.hasDcosDriver === true;
  const hasLink = addresses.length > 0 && addresses.every(isOwn);
  return hasLink ? { ...container, NetworkSettings: { ...container.NetworkSettings, Ports: {} } } : container;
}

/** Docker does not report the driver's host ports, which are the only way to a container that is on no overlay. */
function addLocalPorts(
  container: ContainerInspection,
  overlays: Pick<LocalOverlays, "find">,
  findLocalPorts: FindLocalPorts,
): ContainerInspection {
  const { NetworkSettings } = container;
  const ports = Object.values(NetworkSettings.Networks ?? {})
    .map((network) => findLocalPorts(network?.EndpointID ?? ""))
    .find((found) => found !== undefined);
  if (ports === undefined || containerAddresses(container).some(({ address }) => overlays.find(address)))
    return container;
  return { ...container, NetworkSettings: { ...NetworkSettings, Ports: { ...NetworkSettings.Ports, ...ports } } };
}

export function shouldRegister(labels: Readonly<Record<string, string>>): boolean {
  const isNamed = labels["dcos.task"] !== undefined || labels["dcos.framework"] !== undefined;
  const hasL7Labels = extractL7Labels(Object.entries(labels)) !== undefined;
  return isNamed || hasL7Labels || Object.keys(labels).some(isVipLabel);
}

function containerState(container: ContainerInspection, stopping: boolean): TaskState | undefined {
  if (isRunning(container)) return stopping ? "killing" : "running";
  return container.State.Status === "restarting" ? "preparing" : undefined;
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

/**
 * A published port is always shared. Docker does not report the host ports that a network plugin has published, so
 * only the container's settings show them.
 */
function shareIfPublished(port: TaskPort, { Config, HostConfig }: ContainerInspection, agent: LocalAgent): TaskPort {
  const name = `${port.container}/${port.protocol}`;
  const bindings = HostConfig.PortBindings?.[name] ?? [];
  const isPublished =
    bindings.length > 0
      ? bindings.some(({ HostIp = "" }) => isReachable(HostIp, agent))
      : HostConfig.PublishAllPorts === true && Config.ExposedPorts?.[name] !== undefined;
  if (!isPublished || port.vips.length === 0 || port.balance?.shared === "true") return port;
  return { ...port, balance: { ...port.balance, shared: "true", isImplied: true } };
}

/** Returns true if other nodes can reach a port bound to this address. */
function isReachable(hostIp: string, agent: LocalAgent): boolean {
  return (
    hostIp === "" || hostIp === "0.0.0.0" || hostIp === "::" || agent.addresses.includes(canonicalizeIp(hostIp) ?? "")
  );
}

/**
 * Omits the addresses that exist only on this host, unless the container has no others. A closed network's address is
 * used only if no open overlay provides that family, and then only one, so that the container is a single backend.
 */
function routableAddresses(container: ContainerInspection, overlays: Pick<LocalOverlays, "find">): TaskAddress[] {
  const all = containerAddresses(container);
  const routable = all.flatMap((entry) => {
    const overlay = overlays.find(entry.address);
    return overlay === undefined ? [] : { entry, closed: overlay.closed, isV6: entry.address.includes(":") };
  });
  if (routable.length === 0) return all;
  return routable.flatMap((candidate) => {
    const family = routable.filter(({ isV6 }) => isV6 === candidate.isV6);
    const isUsed = !candidate.closed || (candidate === family[0] && family.every(({ closed }) => closed));
    return isUsed ? candidate.entry : [];
  });
}
