import { memoLast } from "../../lib/collections/memo.ts";
import { isReachable, markUnreachable } from "../reachable.ts";
import { type HostPortRange, kindOf, listTaskAddresses, type WorkloadRecord, type WorkloadReport } from "../record.ts";
import { buildTaskPort, discoveryName, type RegisteredTask, type TaskPort } from "../task.ts";
import type { Workload, WorkloadAddress, WorkloadNames, WorkloadSummary } from "../workload.ts";
import { findNodeAt, findOverlay, type Site } from "./site.ts";

const NONE: readonly never[] = [];
const NO_LABELS = {};

/** Adds what depends on the reading node to a record. `tasks` are the registrations of the record's tasks. */
export function translate(report: WorkloadReport, tasks: readonly RegisteredTask[], site: Site): Workload {
  const { body } = report;
  const [{ container }, [task], kind] = [body, body.tasks, kindOf(body)];
  const { identity } = task ?? (kind === "container" ? container : undefined) ?? body;
  const { labels = NO_LABELS, groups = NONE, omitted = 0, ignored } = identity ?? {};
  const names = readNames(report, tasks);
  const node = findNode(report, site);
  // The fields are copied one by one, because a spread is slow.
  const workload: Workload = {
    id: names.id,
    runtime: names.runtime,
    group: names.group,
    service: names.service,
    instance: names.instance,
    runtimeId: names.runtimeId,
    kind,
    selector: names.selector,
    node,
    nodeName: site.nodes.get(node)?.fact.body.name ?? node,
    usesHostNetwork: task?.mode === "host",
    addresses: listAddresses(body, site),
    ports: task?.ports ?? container?.ports?.map((port) => ({ ...port, vips: NONE })) ?? NONE,
    labels,
    networkGroups: groups,
    omittedLabels: omitted,
    ignored,
    state: readState(body),
    health: task?.health ?? container?.health ?? "unknown",
    since: task?.at ? task.at / 1000 : report.observedAt,
    pod: findPod(report),
    tasks,
    container,
  };
  const flagged = isReachable(report) ? workload : markUnreachable(workload);
  const ranges = body.hostPorts?.flatMap((each) => each.ranges);
  return ranges === undefined ? flagged : deferHostPorts(flagged, ranges);
}

/** A node's task files describe one container wherever they list the same address. */
function findPod({ owner, body }: WorkloadReport): string | undefined {
  const [task] = body.tasks;
  if (task?.executor) return `${task.agent.id}/${task.framework.id}/${task.executor}`;
  return body.names.runtime === "file" && task?.mode !== "host" ? owner : undefined;
}

export function summarize(report: WorkloadReport): WorkloadSummary {
  const { key: id, body } = report;
  const summary = { id, runtime: body.names.runtime, group: body.names.group, state: readState(body) };
  return isReachable(report) ? summary : { ...summary, reachable: false };
}

function readState({ tasks }: WorkloadRecord): Workload["state"] {
  return tasks[0]?.state ?? "running";
}

export function readNames({ key: id, body }: WorkloadReport, tasks: readonly RegisteredTask[]): WorkloadNames {
  const [{ names, container }, [task]] = [body, body.tasks];
  const { runtime, group, service, runtimeId = task?.id ?? "", instance = runtimeId } = names;
  const selector = task === undefined ? names.selector : { framework: task.framework.name, name: discoveryName(task) };
  return { id, runtime, group, service, instance, runtimeId, selector, tasks, container };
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
export function findNode({ owner, body }: WorkloadReport, site: Site): string {
  const [task] = body.tasks;
  if (task?.observer !== "master") return owner;
  return findNodeAt(site, [...task.agent.addresses, task.agent.id]) ?? task.agent.id;
}

/** The container's own report knows best which network an address is on. The task's order is kept. */
function listAddresses({ tasks: [task], container, leased = NONE }: WorkloadRecord, site: Site): WorkloadAddress[] {
  const entries = new Map<string, WorkloadAddress>();
  const locate = (address: string, network: string | undefined, isRouted: boolean): WorkloadAddress => {
    const overlay = findOverlay(site, address);
    if (overlay !== undefined) return { address, network: overlay, scope: "overlay" };
    return { address, network, scope: isRouted ? "routed" : "node" };
  };
  if (task !== undefined) {
    // Every node uses the same range for its local bridges.
    const isRouted = task.mode === "container" && task.runtime !== "docker";
    for (const { address, network, path } of listTaskAddresses(task))
      entries.set(address, locate(address, network, isRouted && path !== "conflict"));
  }
  for (const { overlay, network, addresses } of container?.networks ?? NONE)
    for (const address of addresses)
      entries.set(address, { address, network: overlay ?? network, scope: overlay === undefined ? "node" : "overlay" });
  for (const address of leased) if (!entries.has(address)) entries.set(address, locate(address, undefined, true));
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
