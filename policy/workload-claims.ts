import type { EndpointFact, TaskFact } from "../facts/fact.ts";
import { PODMAN_FRAMEWORK } from "../facts/sources/podman-files.ts";
import type { Task, TaskAddress } from "../facts/task.ts";
import { compareText } from "../lib/compare-text.ts";
import type { Workload, WorkloadPort } from "./model.ts";

export interface IndexedWorkload extends Workload {
  /** A `container` is not registered as a task. An `attachment` is known only by its address lease. */
  readonly kind: "task" | "container" | "attachment";
  /** The ID of the task or container. */
  readonly taskId: string;
  readonly framework: string;
  readonly name: string;
  /** The number of labels and groups that exceeded the limits and cannot be selected. */
  readonly omittedLabels: number;
  /** True if the node is unreachable, so that this is the last known state. */
  readonly isLost: boolean;
}

/** The facts that describe one task or container. A labeled Docker container has both a task and an endpoint. */
export interface WorkloadFacts {
  task?: TaskFact | undefined;
  endpoint?: EndpointFact | undefined;
  isLost: boolean;
}

/** A workload with all the addresses that it reports, including those that another workload holds. */
export interface Claim {
  readonly workload: IndexedWorkload;
  /** The time of the report, as Unix time in milliseconds. */
  readonly at: number;
}

export interface ClaimContext {
  /** This node's ID. */
  readonly self: string;
  overlayOf(address: string): string | undefined;
  /** Returns the ID of the node that has an underlay address. */
  nodeAt(address: string): string | undefined;
}

const NONE: readonly never[] = [];
const NO_LABELS = {};
const DOCKER_ID = /^[0-9a-f]{64}$/;
const SHORT_ID_LENGTH = 12;

/** The task of a Docker container gets the key of the container's endpoint, so that the two facts are merged. */
export function containerKey(fact: TaskFact | EndpointFact): string {
  if (fact.kind !== "task" || !fact.body.framework.id.startsWith("docker.") || !DOCKER_ID.test(fact.body.id))
    return fact.key;
  return `${fact.owner}~${fact.body.id.slice(0, SHORT_ID_LENGTH)}`;
}

/** Returns one claim for each network in which a task or container has an address. */
export function buildClaims(key: string, facts: WorkloadFacts, context: ClaimContext): Claim[] {
  const task = facts.task !== undefined && describesContainer(facts.task.body) ? facts.task : undefined;
  const fact = task ?? facts.endpoint;
  if (fact === undefined) return [];
  const common = describeFact(fact, facts.isLost, context);
  const all = [
    ...listTaskAddresses(task, common.node === context.self, context),
    ...listEndpointAddresses(facts.endpoint),
  ];
  const at = task?.body.at ? task.body.at / 1000 : fact.observedAt;
  return [...Map.groupBy(all, ({ network }) => network)].map(([network, entries]) => {
    const addresses = [...new Set(entries.map(({ address }) => address))];
    const id = `${key}@${network ?? ""}`;
    return { workload: { ...common, id, addresses, ...(network !== undefined && { network }) }, at };
  });
}

/** The Podman plugin registers a container as the task `ID.0`, and each of its aliases as a further task. */
function describesContainer({ id, framework, state }: Task): boolean {
  return state !== "terminal" && !(framework.name === PODMAN_FRAMEWORK && /^[0-9a-f]{12}\.[1-9]\d*$/.test(id));
}

/** Returns a workload without a network or addresses. */
export function describeFact(fact: TaskFact | EndpointFact, isLost: boolean, context: ClaimContext): IndexedWorkload {
  const { labels = NO_LABELS, groups = NONE, omitted = 0 } = fact.body.identity ?? {};
  const isTask = fact.kind === "task";
  return {
    id: fact.key,
    kind: isTask ? "task" : "container",
    taskId: fact.body.id,
    framework: isTask ? fact.body.framework.name : containerFramework(fact),
    name: fact.body.name,
    node: isTask ? findNode(fact, context) : fact.owner,
    groups,
    labels,
    omittedLabels: omitted,
    addresses: NONE,
    ports: isTask && fact.body.ports.length > 0 ? listPorts(fact) : NONE,
    isLost,
  };
}

/** On a host that is not a node, the Mesos agent ID stands for the node ID. */
function findNode({ owner, body: { observer, agent } }: TaskFact, { nodeAt }: ClaimContext): string {
  return observer === "node" ? owner : (agent.addresses.map(nodeAt).find((node) => node !== undefined) ?? agent.id);
}

function listPorts({ body }: TaskFact): WorkloadPort[] {
  return body.ports.flatMap(({ protocol, container, host, name }) =>
    container === undefined
      ? []
      : { protocol, container, ...(host !== undefined && { host }), ...(name !== undefined && { name }) },
  );
}

/** Omits the addresses of another node's local bridges, because every node uses the same range for those. */
function listTaskAddresses(fact: TaskFact | undefined, isLocal: boolean, { overlayOf }: ClaimContext): TaskAddress[] {
  if (fact === undefined || fact.body.mode === "host") return [];
  const { addresses, agent, mode, runtime } = fact.body;
  const keepsOthers = isLocal || (mode === "container" && runtime !== "docker");
  return addresses.flatMap((entry) => {
    const network = overlayOf(entry.address);
    if (network !== undefined) return { address: entry.address, network };
    return keepsOthers && !agent.addresses.includes(entry.address) ? entry : [];
  });
}

function listEndpointAddresses(fact: EndpointFact | undefined): TaskAddress[] {
  return (fact?.body.networks ?? []).flatMap(({ overlay, addresses }) =>
    addresses.map((address) => ({ address, network: overlay })),
  );
}

function containerFramework({ body }: EndpointFact): string {
  if (body.id.startsWith("cni.")) return body.runtime ?? "cni";
  return body.identity?.labels?.["dcos.framework"] || "docker";
}

const DETAIL: Readonly<Record<IndexedWorkload["kind"], number>> = { task: 2, container: 1, attachment: 0 };

/**
 * Selects the holder of an address: the latest claim. Claims of different kinds on one node describe the same
 * container, so only the most detailed kind competes. The result is independent of the order of the claims.
 */
export function chooseHolder(claims: readonly Claim[]): Claim | undefined {
  const isShadowed = ({ workload: { node, kind } }: Claim): boolean =>
    claims.some(({ workload: other }) => other.node === node && DETAIL[other.kind] > DETAIL[kind]);
  return claims
    .filter((claim) => !isShadowed(claim))
    .sort((a, b) => b.at - a.at || compareText(a.workload.id, b.workload.id))[0];
}
