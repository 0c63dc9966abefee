import type { FeatureContext } from "../../agent/feature.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { Cluster } from "../../cluster/networks/cluster.ts";
import { bridgeName, findOverlayContaining } from "../../cluster/networks/subnet.ts";
import { canHold } from "../../inventory/holder.ts";
import { isReachable } from "../../inventory/reachable.ts";
import type { Task } from "../../inventory/task.ts";
import { findSubjectId, formatService, type Workload } from "../../inventory/workload.ts";
import { LEASE_LIMIT } from "../../ipam/lease.ts";
import { probe } from "../../kernel/sockets/probe.ts";
import { contains, formatIp, parseIp, tryParseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { tryOr } from "../../lib/error.ts";
import { readText } from "../../lib/storage/text-file.ts";
import { diagnoseListener } from "../listening.ts";
import type {
  AddressHolder,
  DuplicateAddress,
  ExpectedEndpoint,
  ListenerMismatch,
  Observations,
} from "../observations.ts";
import { type AttachedInterface, AttachedInterfaces } from "./attached-interfaces.ts";
import { BackendChecks, type TaskSocket } from "./backend-checks.ts";
import { ContainerChanges } from "./container-changes.ts";
import { ContainerFaults } from "./container-faults.ts";
import { ContainerInspector } from "./container-inspector.ts";
import type { ContainerInspection } from "./containers.ts";
import { UnlinkedAllocations } from "./unlinked-allocations.ts";

/** Grace period for a new task to start listening. */
const LISTEN_GRACE_MS = 10_000;
const RECHECK_MS = 1000;
const CONNECT_MS = 1000;

type Host = Pick<FeatureContext, "kernel" | "files" | "clock" | "config">;

/** Checks this node's overlay containers for lost settings, duplicate addresses and missing listeners. */
export class ContainerProblems {
  /** True if the last inspection found a problem. */
  exist = false;
  readonly #host: Host;
  readonly #inspector: ContainerInspector;
  readonly #others: AttachedInterfaces;
  #hasOtherDuplicates = false;
  readonly #unlinked: UnlinkedAllocations;
  readonly #changes = new ContainerChanges();
  readonly #faults = new ContainerFaults();
  readonly #checks = new BackendChecks(
    async (address, port) => (await probe(this.#host, parseIp(address), port, CONNECT_MS)).result === "connected",
  );

  constructor(host: Host) {
    this.#host = host;
    this.#inspector = new ContainerInspector(host.kernel);
    this.#others = new AttachedInterfaces(host.kernel);
    this.#unlinked = new UnlinkedAllocations(host.kernel, host.files);
  }

  async find(cluster: Cluster, state: ApiState): Promise<Observations> {
    const { kernel, config } = this.#host;
    const networks = cluster.overlays.map(({ name }) => name);
    const bridges = listBridges(cluster.overlays, profileOf(config).hasDcosBridges);
    // A repair need not cause any traffic.
    const inspections = await this.#inspector.inspect(bridges, this.exist);
    // A runtime dismantles a container's link in several steps.
    const isSuspect = this.#changes.update(inspections).length > 0;
    if (isSuspect) await Bun.sleep(RECHECK_MS);
    // Two single-host networks can have the same subnet.
    const others = Map.groupBy(await this.#others.list(bridges, this.#hasOtherDuplicates), ({ port }) => port.master);
    const findDuplicates = (all: readonly AttachedInterface[]) =>
      findDuplicateAddresses(all, networks, config.data_dir);
    const otherDuplicates = [...others.values()].flatMap(findDuplicates);
    this.#hasOtherDuplicates = otherDuplicates.length > 0;
    const problems = {
      disconnectedContainers: [
        ...(isSuspect ? this.#changes.update(await this.#inspector.inspect(bridges, true)) : []),
        ...(await this.#unlinked.find()),
      ],
      containerFaults: await this.#faults.update(kernel, inspections),
      missingListeners: await this.#checks.confirmMissing(
        findMissingListeners(inspections, state),
        systemClock.monotonic(),
      ),
      overflowingListeners: this.#checks.findOverflows(listOverflowedSockets(inspections, state)),
      duplicateAddresses: [...findDuplicates(inspections), ...otherDuplicates],
      outdatedAddresses: findOutdatedAddresses(inspections, cluster, state.self.id),
    };
    this.exist = Object.values(problems).some((list) => list.length > 0);
    const { disconnectedContainers, containerFaults, overflowingListeners, outdatedAddresses } = problems;
    const affected = [...disconnectedContainers, ...containerFaults, ...overflowingListeners, ...outdatedAddresses];
    return { ...problems, containerHolders: affected.flatMap(({ address }) => describeHolder(address, state)) };
  }
}

/** On a migrated host, Mesos also runs tasks on Docker's own bridges. */
const listBridges = memoLast((overlays: Cluster["overlays"], isMigrated: boolean) => {
  const kinds = isMigrated ? (["m", "d"] as const) : (["m"] as const);
  return overlays.flatMap(({ name }) => kinds.map((kind) => bridgeName(kind, name)));
});

/**
 * Finds containers that have no overlay address within this node's subnets. This happens after the node is renumbered.
 */
function findOutdatedAddresses(
  inspections: readonly ContainerInspection[],
  { overlays, nodes }: Cluster,
  self: string,
): NonNullable<Observations["outdatedAddresses"]> {
  if (inspections.length === 0) return [];
  const own = [...(nodes.find(({ name }) => name === self)?.subnets.values() ?? [])];
  const subnets = own.flatMap(({ v4, v6 }) => [v4, v6]).filter((subnet) => subnet !== undefined);
  return inspections.flatMap(({ id, addresses }) => {
    const ips = addresses
      .map(({ ip }) => parseIp(ip))
      .filter((ip) => findOverlayContaining(overlays, ip) !== undefined);
    const isRouted = ips.some((ip) => subnets.some((subnet) => contains(subnet, ip)));
    return isRouted || ips[0] === undefined ? [] : { container: id, address: formatIp(ips[0]) };
  });
}

/** Lists the running workloads that have a local container's address. A pod has several. */
function listRunningAt(address: string, { facts, self }: ApiState): Workload[] {
  return facts()
    .inventory.claimants(address)
    .filter((each) => each.state === "running" && isReachable(each) && canHold(each, address, self.id));
}

function describeHolder(address: string | undefined, { facts }: ApiState): AddressHolder[] {
  const holder = address === undefined ? undefined : facts().inventory.at(address);
  if (address === undefined || holder === undefined) return [];
  return [{ address, id: findSubjectId(holder), isTask: holder.kind === "task", name: formatService(holder) }];
}

/** Lists the sockets of running workloads that have overflowed at some time. */
function listOverflowedSockets(inspections: readonly ContainerInspection[], state: ApiState): TaskSocket[] {
  return inspections.flatMap(({ addresses, sockets }) => {
    const overflowed = sockets.filter(({ overflow }) => overflow !== undefined);
    if (overflowed.length === 0) return [];
    // A dual-stack workload is listed once, with its first address.
    const firstAddresses = new Map<string, string>();
    for (const { ip } of addresses)
      for (const workload of listRunningAt(ip, state)) firstAddresses.getOrInsert(findSubjectId(workload), ip);
    return [...firstAddresses].flatMap(([task, address]) => overflowed.map((socket) => ({ task, address, socket })));
  });
}

/** Finds virtual IP backends on which no process listens. */
function findMissingListeners(inspections: readonly ContainerInspection[], state: ApiState): ListenerMismatch[] {
  const socketsByAddress = new Map(
    inspections.flatMap(({ addresses, sockets }) => addresses.map(({ ip }) => [ip, sockets] as const)),
  );
  const found: ListenerMismatch[] = [];
  for (const [address, listening] of socketsByAddress)
    for (const { body, observedAt } of listRunningAt(address, state).flatMap(({ tasks }) => tasks)) {
      if (state.now() - observedAt < LISTEN_GRACE_MS) continue;
      for (const expected of listExpectedEndpoints(body))
        if (expected.address === address && diagnoseListener(expected, listening) !== undefined)
          found.push({ ...expected, task: body.id, listening });
    }
  return found;
}

/**
 * Yields the IPv4 endpoints on which a task should listen as a virtual IP backend. Ports without a VIP label are
 * skipped, because a task may leave them unused on purpose. IPv6 is skipped because clients fall back to IPv4.
 */
function* listExpectedEndpoints({ addresses, ports }: Task): Generator<ExpectedEndpoint> {
  for (const { address } of addresses) {
    if (tryParseIp(address)?.family !== 4) continue;
    for (const { protocol, container: port, vips } of ports) {
      if (port !== undefined && vips.length > 0 && protocol !== "sctp") yield { address, port, protocol };
    }
  }
}

/** Finds containers that share an IP address. The lease holder is listed first. */
function findDuplicateAddresses(
  inspections: readonly AttachedInterface[],
  networks: readonly string[],
  leaseDir: string,
): DuplicateAddress[] {
  const holders = Map.groupBy(
    inspections.flatMap(({ id, pid, link, addresses }) => {
      return addresses.filter(({ dev }) => dev === link).map((address) => ({ id, pid, ...address }));
    }),
    ({ ip }) => ip,
  );
  return [...holders].flatMap(([address, all]) => {
    if (all.length < 2) return [];
    const owner = networks.map((network) => readLeaseHolder(`${leaseDir}/${network}/${address}`)).find(Boolean);
    const containers = all
      .sort((a, b) => Number(b.id === owner) - Number(a.id === owner))
      .map(({ id, pid, dev, prefix }) => ({ id, pid, dev, prefix }));
    return [{ address, containers }];
  });
}

/** Reads the container ID from the first line of a lease file. */
function readLeaseHolder(path: string): string | undefined {
  return tryOr(() => readText(path, LEASE_LIMIT)?.split(/\r?\n/, 1)[0], undefined);
}
