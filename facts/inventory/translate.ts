import type { ContainerReport } from "../../inventory/container.ts";
import { isReachable, markUnreachable } from "../../inventory/reachable.ts";
import { buildTaskPort, type RegisteredTask, type Task, type TaskPort, type TaskReport } from "../../inventory/task.ts";
import type { Workload, WorkloadAddress } from "../../inventory/workload.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import type { AttachmentFact, EndpointFact, HostPortRange, LocalEndpointFact } from "../fact.ts";
import { type Names, nameAttachment, nameContainer, nameTask } from "./names.ts";
import { findNodeAt, findOverlay, type Site } from "./site.ts";

/** The facts that describe one workload. */
export interface Reports {
  readonly tasks: readonly RegisteredTask[];
  readonly containers: readonly (EndpointFact | LocalEndpointFact)[];
  readonly attachments: readonly AttachmentFact[];
}

/** Returns the host ports that a node forwards to a container address. */
export type FindHostPorts = (node: string, address: string) => readonly HostPortRange[] | undefined;

const NONE: readonly never[] = [];
const NO_LABELS = {};

/** Builds a workload. A task names it if there is one. Throws if there is no report. */
export function translate(id: string, reports: Reports, site: Site, findHostPorts: FindHostPorts): Workload {
  const [task] = reports.tasks;
  const container = mergeContainers(reports);
  const { names, fact } = selectIdentity(reports, container);
  const { labels = NO_LABELS, groups = NONE, omitted = 0, ignored } = fact.body.identity ?? {};
  const node = task === undefined ? fact.owner : findNode(task, site);
  const addresses = listAddresses(reports, container, site);
  const ranges = addresses.flatMap(({ address }) => findHostPorts(node, address) ?? NONE);
  const declared = task?.body.ports ?? container?.ports?.map((port) => ({ ...port, vips: NONE })) ?? NONE;
  // The fields are copied one by one, because a spread is slow.
  const workload: Workload = {
    id,
    runtime: names.runtime,
    group: names.group,
    service: names.service,
    instance: names.instance,
    runtimeId: names.runtimeId,
    legacy: names.legacy,
    node,
    nodeName: site.nodes.get(node)?.fact.body.name ?? node,
    usesHostNetwork: task?.body.mode === "host",
    addresses,
    ports: declared,
    labels,
    networkGroups: groups,
    omittedLabels: omitted,
    ignored,
    state: task?.body.state ?? "running",
    health: task?.body.health ?? container?.health ?? "unknown",
    since: task?.body.at ? task.body.at / 1000 : fact.observedAt,
    pod: task?.body.executor && `${task.body.agent.id}/${task.body.framework.id}/${task.body.executor}`,
    tasks: reports.tasks,
    container,
  };
  const flagged = isReachable(task ?? reports.containers[0] ?? workload) ? workload : markUnreachable(workload);
  return ranges.length === 0 ? flagged : deferHostPorts(flagged, ranges);
}

/**
 * A published range can have thousands of ports, which a lookup by name or address does not read. The getter must not
 * be a closure of {@link translate}, whose scope would keep the whole inventory alive as long as the workload.
 */
function deferHostPorts(workload: Workload, ranges: readonly HostPortRange[]): Workload {
  const declared = workload.ports;
  return Object.defineProperty(workload, "ports", { get: memoLast(() => addHostPorts(declared, ranges)) });
}

/** On a host that is not a node, the Mesos agent ID stands for the node ID. */
export function findNode({ owner, body: { observer, agent } }: TaskReport, site: Site): string {
  return observer === "node" ? owner : (findNodeAt(site, [...agent.addresses, agent.id]) ?? agent.id);
}

/** Returns the addresses that belong to the task's own network namespace. */
export function listTaskAddresses({ mode, addresses, agent }: Task): Task["addresses"] {
  return mode === "host" ? NONE : addresses.filter(({ address }) => !agent.addresses.includes(address));
}

function selectIdentity({ tasks, containers, attachments }: Reports, container: ContainerReport | undefined) {
  const select = <F>(fact: F, names: Names) => ({ fact, names });
  if (tasks[0] !== undefined) return select(tasks[0], nameTask(tasks[0], container));
  const [reported, attachment] = [containers[0], attachments[0]];
  if (attachment !== undefined && (container === undefined || container.runtime === "mesos"))
    return select(attachment, nameAttachment(attachment.body));
  if (reported === undefined) throw new Error("a workload has no report");
  return select(reported, addTaskNames(nameContainer(reported.body), reported.body));
}

/** The selector keys `framework` and `name` match a one-off or excluded container as they would match its task. */
function addTaskNames(names: Names, { identity }: ContainerReport): Names {
  const { legacy } = names;
  if (legacy === undefined || !(identity?.isOneOff || identity?.isUnprepared)) return names;
  const { "dcos.framework": framework, "dcos.task": name } = identity.labels ?? {};
  return { ...names, legacy: { ...legacy, framework: framework || legacy.framework, name: name || legacy.name } };
}

function mergeContainers({ containers }: Reports): ContainerReport | undefined {
  const first = containers[0]?.body;
  if (first === undefined || containers.length === 1) return first;
  return { ...first, networks: containers.flatMap(({ body }) => body.networks) };
}

/** The container's own report knows best which network an address is on. The task's order is kept. */
function listAddresses(reports: Reports, container: ContainerReport | undefined, site: Site): WorkloadAddress[] {
  const entries = new Map<string, WorkloadAddress>();
  const locate = (address: string, network: string | undefined, isRouted: boolean): WorkloadAddress => {
    const overlay = findOverlay(site, address);
    if (overlay !== undefined) return { address, network: overlay, scope: "overlay" };
    return { address, network, scope: isRouted ? "routed" : "node" };
  };
  for (const { body } of reports.tasks.slice(0, 1)) {
    // Every node uses the same range for its local bridges.
    const isRouted = body.mode === "container" && body.runtime !== "docker";
    for (const { address, network, path } of listTaskAddresses(body))
      entries.set(address, locate(address, network, isRouted && path !== "conflict"));
  }
  for (const { overlay, network, addresses } of container?.networks ?? NONE)
    for (const address of addresses)
      entries.set(address, { address, network: overlay ?? network, scope: overlay === undefined ? "node" : "overlay" });
  for (const address of reports.attachments.flatMap(({ body }) => body.addresses))
    if (!entries.has(address)) entries.set(address, locate(address, undefined, true));
  return [...entries.values()];
}

/** Adds the host ports that the workload's node forwards to it. A declared port keeps its name. */
export function addHostPorts(ports: readonly TaskPort[], ranges: readonly HostPortRange[]): readonly TaskPort[] {
  if (ranges.length === 0) return ports;
  const declared = new Map(ports.map((port) => [`${port.protocol} ${port.container}`, port]));
  const known = new Set(ports.map(({ protocol, host }) => `${protocol} ${host}`));
  const replaced = new Set<TaskPort>();
  const added: TaskPort[] = [];
  for (const { protocol, host, container } of ranges.flatMap(expandRange)) {
    if (known.has(`${protocol} ${host}`)) continue;
    known.add(`${protocol} ${host}`);
    const own = declared.get(`${protocol} ${container}`);
    if (own !== undefined && own.host === undefined) replaced.add(own);
    added.push(buildTaskPort({ vips: NONE, ...own, protocol, host, container }));
  }
  return [...ports.filter((port) => !replaced.has(port)), ...added];
}

/** Returns the ports of a range whose host port is one of `numbers`, without expanding the range. */
export function selectHostPorts(range: HostPortRange, numbers: ReadonlySet<number>): TaskPort[] {
  const { protocol, host: first, container, count } = range;
  const hosts = (count === 1 ? [first] : [...numbers]).filter(
    (host) => numbers.has(host) && host >= first && host < first + count,
  );
  return hosts.map((host) => ({ protocol, host, container: container + host - first, vips: NONE }));
}

function expandRange({ protocol, host, container, count }: HostPortRange): Omit<HostPortRange, "count">[] {
  return Array.from({ length: count }, (_, offset) => ({
    protocol,
    host: host + offset,
    container: container + offset,
  }));
}
