import type { AttachmentFact, EndpointFact, HostPortRange, TaskFact } from "../facts/fact.ts";
import { PODMAN_FRAMEWORK } from "../inventory/adapters/file/podman-files.ts";
import { discoveryName, type Task, type TaskAddress, type TaskPort } from "../inventory/task.ts";
import { compareText } from "../lib/text/compare.ts";
import type { Workload, WorkloadPort } from "./model.ts";

export type WorkloadFact = TaskFact | EndpointFact | AttachmentFact;

export interface IndexedWorkload extends Workload {
  /** A `container` is not registered as a task. An `attachment` is known only by its address lease. */
  readonly kind: "task" | "container" | "attachment";
  /** The ID of the task or container. */
  readonly taskId: string;
  readonly framework: string;
  readonly name: string;
  /** The number of labels and groups that exceeded the limits and cannot be selected. */
  readonly omittedLabels: number;
}

/** The facts that describe one task or container. A labeled Docker container has both a task and an endpoint. */
export interface WorkloadFacts {
  task?: TaskFact | undefined;
  endpoint?: EndpointFact | undefined;
  attachment?: AttachmentFact | undefined;
}

/** A workload with all the addresses that it reports, including those that another workload holds. */
export interface Claim {
  readonly workload: IndexedWorkload;
  /** The time of the report, as Unix time in milliseconds. */
  readonly at: number;
  /** Equal for the tasks of one pod, which share their addresses. */
  readonly pod: string | undefined;
}

export interface ClaimContext {
  /** This node's ID. */
  readonly self: string;
  overlayOf(address: string): string | undefined;
  /** Returns the ID of the node that has an underlay address. */
  nodeAt(address: string): string | undefined;
  /** Returns the host ports that a node forwards to a container address. */
  hostPortsAt(node: string, address: string): readonly HostPortRange[] | undefined;
}

const NONE: readonly never[] = [];
const NO_LABELS = {};
const DOCKER_ID = /^[0-9a-f]{64}$/;
const SHORT_ID_LENGTH = 12;

/** The task of a Docker container gets the key of the container's endpoint, so that the two facts are merged. */
export function containerKey(fact: WorkloadFact): string {
  if (fact.kind === "attachment") return `${fact.owner}~~${fact.key}`;
  if (fact.kind !== "task" || !fact.body.framework.id.startsWith("docker.") || !DOCKER_ID.test(fact.body.id))
    return fact.key;
  return `${fact.owner}~${fact.body.id.slice(0, SHORT_ID_LENGTH)}`;
}

/** Returns the key from which {@link buildClaims} built the ID of a workload. */
export function containerKeyOf({ id, network = "" }: IndexedWorkload): string {
  return id.slice(0, -`@${network}`.length);
}

/** Returns one claim for each network in which a task or container has an address. */
export function buildClaims(key: string, facts: WorkloadFacts, context: ClaimContext): Claim[] {
  const task = facts.task !== undefined && describesContainer(facts.task.body) ? facts.task : undefined;
  const fact = task ?? facts.endpoint ?? facts.attachment;
  // Docker reports the container before and after Mesos does, under a name that the task's policies do not select.
  if (fact === undefined || (fact.kind === "endpoint" && fact.body.runtime === "mesos")) return [];
  const common = describeFact(fact, context);
  const all = [
    ...listTaskAddresses(task, common.node === context.self, context),
    ...listEndpointAddresses(facts.endpoint),
    ...(facts.attachment?.body.addresses ?? []).map((address) => ({ address, network: context.overlayOf(address) })),
  ];
  const at = task?.body.at ? task.body.at / 1000 : fact.observedAt;
  const pod = task?.body.executor && `${task.body.agent.id}/${task.body.framework.id}/${task.body.executor}`;
  return [...Map.groupBy(all, ({ network }) => network)].map(([network, entries]) => {
    const addresses = [...new Set(entries.map(({ address }) => address))];
    const id = `${key}@${network ?? ""}`;
    return { workload: { ...common, id, addresses, ...(network !== undefined && { network }) }, at, pod };
  });
}

/** The Podman plugin registers a container as the task `ID.0`, and each of its aliases as a further task. */
function describesContainer({ id, framework, state }: Task): boolean {
  return state !== "terminal" && !(framework.name === PODMAN_FRAMEWORK && /^[0-9a-f]{12}\.[1-9]\d*$/.test(id));
}

/** Returns a workload without a network or addresses. */
export function describeFact(fact: WorkloadFact, context: ClaimContext): IndexedWorkload {
  const { labels = NO_LABELS, groups = NONE, omitted = 0 } = fact.body.identity ?? {};
  const isTask = fact.kind === "task";
  return {
    id: fact.key,
    kind: fact.kind === "endpoint" ? "container" : fact.kind,
    taskId: fact.body.id,
    framework: frameworkOf(fact),
    name: isTask ? discoveryName(fact.body) : fact.body.name,
    node: isTask ? findNode(fact, context) : fact.owner,
    groups,
    labels,
    omittedLabels: omitted,
    addresses: NONE,
    ports: isTask ? listPorts(fact) : NONE,
  };
}

/** On a host that is not a node, the Mesos agent ID stands for the node ID. */
function findNode({ owner, body: { observer, agent } }: TaskFact, { nodeAt }: ClaimContext): string {
  return observer === "node" ? owner : (agent.addresses.map(nodeAt).find((node) => node !== undefined) ?? agent.id);
}

/** Shares the task's list if possible, to save memory. */
function listPorts({ body: { ports } }: TaskFact): readonly WorkloadPort[] {
  const hasContainerPort = (port: TaskPort): port is TaskPort & WorkloadPort => port.container !== undefined;
  return ports.every(hasContainerPort) ? ports : ports.filter(hasContainerPort);
}

/** Omits the addresses of another node's local bridges, because every node uses the same range for those. */
function listTaskAddresses(fact: TaskFact | undefined, isLocal: boolean, { overlayOf }: ClaimContext): TaskAddress[] {
  if (fact === undefined || fact.body.mode === "host") return [];
  const { addresses, agent, mode, runtime } = fact.body;
  const keepsOthers = isLocal || (mode === "container" && runtime !== "docker");
  return addresses.flatMap((entry) => {
    const network = overlayOf(entry.address);
    if (network !== undefined) return { address: entry.address, network };
    return keepsOthers && entry.path !== "conflict" && !agent.addresses.includes(entry.address) ? entry : [];
  });
}

function listEndpointAddresses(fact: EndpointFact | undefined): TaskAddress[] {
  return (fact?.body.networks ?? []).flatMap(({ overlay, addresses }) =>
    addresses.map((address) => ({ address, network: overlay })),
  );
}

function frameworkOf({ kind, body }: WorkloadFact): string {
  if (kind === "task") return body.framework.name;
  if (kind === "attachment") return body.framework;
  if (body.id.startsWith("cni.")) return body.runtime ?? "cni";
  return body.identity?.labels?.["dcos.framework"] || "docker";
}

const DETAIL: Readonly<Record<IndexedWorkload["kind"], number>> = { task: 2, container: 1, attachment: 0 };

/**
 * Selects the holder of an address: the latest claim. Claims of different kinds on one node describe the same
 * container, so only the most detailed kind competes. A pod is represented by its first task. The result is independent
 * of the order of the claims.
 */
export function chooseHolder(claims: readonly Claim[]): Claim | undefined {
  const isShadowed = ({ workload: { node, kind } }: Claim): boolean =>
    claims.some(({ workload: other }) => other.node === node && DETAIL[other.kind] > DETAIL[kind]);
  const [latest] = claims.filter((claim) => !isShadowed(claim)).sort((a, b) => b.at - a.at || compareIds(a, b));
  return latest?.pod === undefined ? latest : listPodClaims(latest.pod, claims)[0];
}

export function listPodClaims(pod: string, claims: Iterable<Claim>): Claim[] {
  return [...claims].filter((claim) => claim.pod === pod).sort(compareIds);
}

/** Gives a pod the labels, groups and ports of all its tasks. In a conflict, the first task's label is used. */
export function mergePod(first: IndexedWorkload, claims: readonly Claim[]): IndexedWorkload {
  const tasks = claims.map(({ workload }) => workload);
  return {
    ...first,
    labels: Object.fromEntries(tasks.toReversed().flatMap(({ labels }) => Object.entries(labels))),
    groups: [...new Set(tasks.flatMap(({ groups }) => groups))].sort(),
    ports: [...new Map(tasks.flatMap(({ ports }) => ports).map((port) => [JSON.stringify(port), port])).values()],
    omittedLabels: Math.max(...tasks.map(({ omittedLabels }) => omittedLabels)),
  };
}

/** Adds the host ports that the workload's node forwards to it. A declared port keeps its name. */
export function addHostPorts(workload: IndexedWorkload, { hostPortsAt }: ClaimContext): IndexedWorkload {
  const ranges = workload.addresses.flatMap((address) => hostPortsAt(workload.node, address) ?? NONE);
  if (ranges.length === 0) return workload;
  const declared = new Map(workload.ports.map((port) => [`${port.protocol} ${port.container}`, port]));
  const known = new Set(workload.ports.map(({ protocol, host }) => `${protocol} ${host}`));
  const replaced = new Set<WorkloadPort>();
  const added: WorkloadPort[] = [];
  for (const { protocol, host, container } of ranges.flatMap(expandRange)) {
    if (known.has(`${protocol} ${host}`)) continue;
    known.add(`${protocol} ${host}`);
    const own = declared.get(`${protocol} ${container}`);
    if (own !== undefined && own.host === undefined) replaced.add(own);
    added.push({ ...own, protocol, host, container });
  }
  return { ...workload, ports: [...workload.ports.filter((port) => !replaced.has(port)), ...added] };
}

function expandRange({ protocol, host, container, count }: HostPortRange): Omit<HostPortRange, "count">[] {
  return Array.from({ length: count }, (_, offset) => ({
    protocol,
    host: host + offset,
    container: container + offset,
  }));
}

function compareIds(a: Claim, b: Claim): number {
  return compareText(a.workload.id, b.workload.id);
}
