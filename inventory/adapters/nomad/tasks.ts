import { isLoopback, parseIp, tryParseIp } from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";
import { ShapeError } from "../../../lib/formats/shape.ts";
import { type ContainerRecord, NOMAD_RUNTIME } from "../../../lib/host/container-records.ts";
import { extractIdentity } from "../../identity.ts";
import { extractL7Labels } from "../../l7-labels.ts";
import { applyPortLabels } from "../../port-labels.ts";
import type { Health, Task, TaskPort, TaskState } from "../../task.ts";
import { taskShape } from "../../task-shape.ts";
import { type LocalAgent, localFrameworkId, nodePorts, publishedPorts } from "../agent.ts";
import type { LocalOverlays } from "../overlays.ts";
import { formatTaskId, hasOrigin, shortenAllocationId } from "./ids.ts";
import type { AllocatedPort, Allocation, AllocationNames, Check } from "./responses.ts";
import type { AllocationState, KnownService } from "./watcher.ts";

export interface TaskContext {
  readonly agent: LocalAgent;
  readonly overlays: Pick<LocalOverlays, "find" | "isLoading">;
  /** False while the list of allocations may be outdated. */
  readonly isCurrent: boolean;
}

export interface AllocationTasks {
  /** The allocation's own task, and then one task for each service. Empty if the allocation has no network yet. */
  readonly tasks: readonly Task[];
  readonly problems: readonly NetError[];
}

type Placement = Pick<Task, "mode" | "addresses" | "ports">;

const NOTHING: AllocationTasks = { tasks: [], problems: [] };
/** Nomad gives each run of a periodic or parameterized job its own job ID. */
const CHILD_JOB_SUFFIX = /\/(?:periodic|dispatch)-.*$/;

export function readRecordNames({
  id,
  group: namespace = "default",
  job,
  taskGroup,
}: ContainerRecord): AllocationNames {
  return { id, namespace, job, group: taskGroup };
}

/**
 * Combines an allocation's CNI records with the API's data. If there is a record, the names, labels and addresses come
 * only from the records, so that the policy identity does not depend on the API.
 */
export function buildTasks(
  records: readonly ContainerRecord[],
  state: AllocationState | undefined,
  context: TaskContext,
): AllocationTasks {
  const { allocation, services, checks, previous = [] } = state ?? {};
  const own = buildOwnTask(records, state, context);
  if (own === undefined) return NOTHING;
  const problems: NetError[] = [];
  const validate = (subject: string, build: () => Task): Task[] => {
    try {
      return [taskShape(build(), "")];
    } catch (error) {
      if (!(error instanceof ShapeError)) throw error;
      const tried = `register ${subject} of Nomad allocation ${shortenAllocationId(own.id)}`;
      problems.push(
        new NetError("invalid", { tried, reason: error.message, remedy: "correct the job and run it again" }),
      );
      return [];
    }
  };
  const describe = (task: Task, isGone: boolean): Task => {
    const last = previous.find(({ id }) => id === task.id)?.health;
    const health = judgeHealth(task.name, checks, allocation?.hasChecks, last);
    // Without a server, only the checks show that a pending allocation has started.
    const isWaiting = task.state === "preparing" && (context.isCurrent || health !== "healthy");
    const isStopping = isGone || own.state === "killing";
    return { ...task, health, state: isStopping ? "killing" : isWaiting ? "preparing" : "running" };
  };
  const others =
    allocation !== undefined && services !== undefined
      ? services.flatMap((service) =>
          validate(`service ${JSON.stringify(service.name.slice(0, 100))}`, () =>
            describe(buildServiceTask(own, allocation, service, context), service.goneSince !== undefined),
          ),
        )
      : previous
          .filter((task) => hasOrigin(task, "service"))
          .flatMap((task) => validate("a service", () => describe(moveTask(task, own), task.state === "killing")));
  if (allocation?.hasConsulLabels) problems.push(consulError(allocation));
  const healths = others.flatMap(({ state, health }) => (state === "killing" ? [] : health));
  const health = (["unhealthy", "healthy"] as const).find((each) => healths.includes(each)) ?? "unknown";
  const [first] = validate("the name", () => ({ ...own, health }));
  return { tasks: first === undefined ? [] : [first, ...others], problems };
}

/** Returns true if the allocation runs on an overlay, but the plugin has not recorded it. */
export function lacksRecord({ phase, addresses }: Allocation, overlays: TaskContext["overlays"]): boolean {
  return phase === "running" && addresses.some((address) => overlays.find(address) !== undefined);
}

/** Returns a task of the allocation with other ports. In bridge mode, a port gets the allocation's host port. */
export function withPorts(task: Task, ports: readonly TaskPort[], own: Task): Task {
  const mapped = ports.map((port) => {
    const host = task.mode === "bridge" ? own.ports.find((each) => each.container === port.container)?.host : undefined;
    return host === undefined ? port : { host, ...port };
  });
  const discovery = { visibility: "cluster", ports: publishedPorts(mapped) } as const;
  return { ...task, ports: mapped, discovery, agentPorts: nodePorts(mapped) };
}

function buildOwnTask(
  records: readonly ContainerRecord[],
  state: AllocationState | undefined,
  context: TaskContext,
): Task | undefined {
  const { allocation, previous = [] } = state ?? {};
  const kept = previous.find((task) => !hasOrigin(task, "service"));
  if (records[0] !== undefined) {
    const addresses = records.flatMap(({ addresses, network }) => addresses.map((address) => ({ address, network })));
    const task = buildBase(readRecordNames(records[0]), { mode: "container", addresses, ports: [] }, context.agent);
    if (allocation === undefined) return kept?.state === "killing" ? { ...task, state: "killing" } : task;
    return { ...task, state: selectState(allocation, context.isCurrent) };
  }
  // On an overlay, the allocation has ended with its record, even if Nomad cannot report that.
  const isUndecided = allocation?.hasOwnNetwork && context.overlays.isLoading;
  if (allocation === undefined || isUndecided)
    return kept && kept.mode !== "container" ? { ...kept, agent: context.agent } : undefined;
  const placement = allocation.phase === "ended" ? undefined : placeOutsideOverlays(allocation, context);
  return placement && { ...buildBase(allocation, placement, context.agent), state: selectState(allocation, true) };
}

function placeOutsideOverlays(allocation: Allocation, { agent, overlays }: TaskContext): Placement | undefined {
  const { hasOwnNetwork, addresses, ports } = allocation;
  if (!hasOwnNetwork) return { mode: "host", addresses: agent.addresses.map((address) => ({ address })), ports: [] };
  if (addresses.length === 0 || addresses.some((address) => overlays.find(address) !== undefined)) return undefined;
  return {
    mode: "bridge",
    addresses: addresses.map((address) => ({ address })),
    ports: ports
      .filter((port) => isAtNode(port, agent))
      .map(({ name, host, container }) => ({ protocol: "tcp", host, container, name, vips: [] })),
  };
}

function buildBase({ id, namespace, job: jobId, group }: AllocationNames, placement: Placement, agent: LocalAgent) {
  const job = jobId?.replace(CHILD_JOB_SUFFIX, "");
  const labels = Object.entries({ "nomad.namespace": namespace, "nomad.job": job, "nomad.group": group });
  const identity = extractIdentity(labels.flatMap(([key, value]) => (value ? [[key, value] as const] : [])));
  const task: Task = {
    id,
    framework: { id: localFrameworkId(NOMAD_RUNTIME, agent, namespace), name: namespace },
    name: [...new Set([group, job])].filter(Boolean).join("-") || shortenAllocationId(id),
    agent,
    ...placement,
    runtime: "other",
    agentPorts: [],
    ...(identity && { identity }),
    ...(placement.mode !== "host" && { executor: id }),
    state: "running",
    health: "unknown",
    observer: "node",
  };
  return withPorts(task, placement.ports, task);
}

/** An allocation that has ended is `killing` while it has a record, because it keeps its address until then. */
function selectState({ phase }: Allocation, isCurrent: boolean): TaskState {
  if (phase === "pending") return isCurrent ? "preparing" : "running";
  return phase === "running" ? "running" : "killing";
}

/** Throws a ShapeError for an invalid tag, or for an address that does not belong to the allocation. */
function buildServiceTask(own: Task, allocation: Allocation, service: KnownService, context: TaskContext): Task {
  const { name, labels } = service;
  const { mode, addresses, container, portName } = placeService(own, allocation, service, context);
  const labeled = applyPortLabels(container === undefined ? [] : [{ protocol: "tcp", container }], labels);
  const isOwn = (port: TaskPort): boolean => port.container === container;
  const named = labeled.filter(isOwn).map((port) => ({ ...(portName !== undefined && { name: portName }), ...port }));
  const l7 = extractL7Labels(Object.entries(labels));
  const id = formatTaskId(own.id, "service", service.id);
  const state = allocation.phase === "pending" ? "preparing" : "running";
  // The service's port is port 0 of the layer 7 labels.
  const ports = [...named, ...labeled.filter((port) => !isOwn(port))];
  return withPorts({ ...own, id, name, mode, addresses, state, ...(l7 && { l7 }) }, ports, own);
}

/** On an overlay, clients use the container port, because Nomad maps every port whether or not that is needed. */
function placeService(own: Task, { ports }: Allocation, { address, port }: KnownService, context: TaskContext) {
  const { agent, overlays } = context;
  const atAllocation = (container: number | undefined, declared: AllocatedPort | undefined) => {
    return { mode: own.mode, addresses: own.addresses, container, portName: declared?.name };
  };
  if (port === undefined) return atAllocation(undefined, undefined);
  if (own.mode !== "host" && own.addresses.some((each) => each.address === address))
    return atAllocation(
      port,
      ports.find(({ container }) => container === port),
    );
  const declared = ports.find(({ host }) => host === port);
  if (declared && (own.mode === "container" || (own.mode === "bridge" && isAtNode(declared, agent))))
    return atAllocation(declared.container, declared);
  // With `address_mode = "driver"`, the service has the address of a Docker container.
  const isLocal = agent.addresses.includes(address) || (tryParseIp(address) && overlays.find(address) !== undefined);
  const target = isLocal ? address : declared?.hostAddress;
  // A job must not direct the load balancers to an arbitrary host, or to their own loopback address.
  if (target === undefined || isLoopback(parseIp(target)))
    throw new ShapeError("address", "is not an address at which other nodes reach the allocation");
  return { mode: "host", addresses: [{ address: target }], container: port, portName: declared?.name } as const;
}

function isAtNode({ hostAddress }: AllocatedPort, agent: LocalAgent): boolean {
  return hostAddress === undefined || agent.addresses.includes(hostAddress);
}

/** Updates a service of the previous run, whose allocation may have been attached again. */
function moveTask(task: Task, { agent, mode, addresses }: Task): Task {
  return { ...task, agent, ...(mode !== "host" && task.mode === mode && { addresses }) };
}

/** `hasChecks` is undefined until Nomad lists the allocation. `last` is the health in the agent's previous run. */
function judgeHealth(
  service: string,
  checks: readonly Check[] | undefined,
  hasChecks: boolean | undefined,
  last: Health | undefined,
): Health {
  if (hasChecks === false) return "unknown";
  if (checks === undefined && last !== undefined) return last;
  // The checks have not started yet, or have stopped with the allocation.
  if (!checks?.length) return (hasChecks ?? last !== "unknown") ? "unhealthy" : "unknown";
  const named = checks.filter((check) => check.service === service);
  // A check's service name can contain variables that only the task's environment defines.
  const own = named.length > 0 ? named : checks.filter((check) => check.service.includes("${"));
  if (own.length === 0) return "unknown";
  return own.every(({ isPassing }) => isPassing) ? "healthy" : "unhealthy";
}

function consulError({ job, namespace }: Allocation): NetError {
  return new NetError("invalid", {
    tried: `use the load balancer tags of Nomad job ${job} in namespace ${namespace}`,
    reason: "the service is registered in Consul",
    remedy: 'set provider = "nomad" in the service block',
  });
}
