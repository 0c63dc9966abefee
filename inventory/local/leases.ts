import type { Cancel } from "../../lib/clock.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { messageOf } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { REST_MS } from "../../lib/scheduling/rest.ts";
import type { Services } from "../../lib/services.ts";
import type { RuntimeNames } from "../adapters/cni/containerd.ts";
import type { MesosContainer } from "../adapters/mesos/containers.ts";
import { CNI_PREFIX, type ContainerReport, UNKNOWN_RUNTIME } from "../container.ts";
import { chooseHolder, listPodMembers, mergeLabelsAndGroups } from "../holder.ts";
import { extractIdentity, type Identity } from "../identity.ts";
import { LIMIT } from "../limit.ts";
import { type HostPortRange, type HostPorts, isTaskKey } from "../record.ts";
import { type Inventory, shortenId, type Workload } from "../workload.ts";
import { type LeaseOwner, nameContainer, nameLease } from "./names.ts";
import type { Reporter } from "./reporter.ts";
import type { Lease, LocalWorkloads } from "./workloads.ts";

/** A network namespace on this node, named after its first interface. */
export interface LocalContainer {
  /** The CNI container ID or the Docker endpoint ID. */
  readonly id: string;
  readonly runtime: "cni" | "docker";
  /** The addresses on overlays. */
  readonly addresses: readonly string[];
  /** The name of the host's link for each overlay address that has one. */
  readonly links?: ReadonlyMap<string, string>;
  /** The addresses on single-host CNI networks. */
  readonly local?: readonly { readonly network: string; readonly address: string }[];
}

type ContainerIdentity = LeaseOwner & { readonly identity?: Identity | undefined };

export interface LeaseOptions extends Pick<Services, "log" | "clock" | "random"> {
  readonly facts: Reporter;
  /** Until the view is complete, a container without an identity may only be waiting for its task source. */
  readonly isViewComplete: () => boolean;
  /** How long to wait for a complete view. */
  readonly maxWaitMs: number;
  /** Returns undefined while the overlays are unknown. */
  readonly listContainers: () => readonly LocalContainer[] | undefined;
  /** Queries the local Mesos agent. Undefined if the node has none. */
  readonly listMesosContainers: (() => Promise<readonly MesosContainer[]>) | undefined;
  /** Recognizes the runtime of a CNI container ID. */
  readonly identifyRuntime?: (id: string) => RuntimeNames | undefined;
  /** True if a task source reports every Docker container. */
  readonly hasDockerSource: boolean;
  /** Ends the tasks whose containers are gone. Called before the containers are identified. */
  readonly followContainers?: (containers: readonly LocalContainer[]) => void;
  /** Returns the host ports that lead to each container address. Must not throw. */
  readonly listHostPorts: () => ReadonlyMap<string, readonly HostPortRange[]>;
}

/** How long a container stays unidentified in case its runtime's report is about to arrive. */
export const GRACE_MS = 3000;
/** Applies instead if Docker or Mesos is expected to know the container. Its real identity may be protected. */
export const RUNTIME_GRACE_MS = 30_000;
/** Limits the load on the Mesos agent, which collects resource statistics for each query. */
const RETRY_MS = 1000;
const READINESS_POLL_MS = 100;
const POLL_INTERVAL_MS = 5000;
/** A pass costs less than looking for a local workload among more changes. */
const MAX_COMPARED = 100;
const MESOS_CONTAINER_ID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

/**
 * Finds the workload of each local address lease and host port. It also reports the containers and addresses that no
 * task source reports. A policy closes addresses without an identity, so they would otherwise be cut off.
 */
export class LeaseReporter {
  readonly #options: LeaseOptions;
  readonly #controller: Controller;
  readonly #startedAt: number;
  /** Monotonic time since which each container has had no identity. */
  #unknownSince = new Map<string, number>();
  /** The container of each Mesos task, by workload ID. An entry lasts while the task or the container exists. */
  readonly #owners = new Map<string, { readonly container: string; readonly identity: ContainerIdentity }>();
  /** The callers of `require`. */
  readonly #dependents = new Set<{ onPublished: (() => void) | undefined }>();
  #hasLeases = false;
  #hasHostPorts = false;
  #compared: Inventory;
  #mesos: readonly MesosContainer[] = [];
  #queriedAt = Number.NEGATIVE_INFINITY;
  #cancelRetry: Cancel | undefined;
  #isFirstPass = true;
  #isStopped = false;

  constructor(options: LeaseOptions) {
    this.#options = options;
    const { facts, clock, random, log } = options;
    this.#compared = this.#inventory;
    this.#startedAt = clock.monotonic();
    this.#controller = startController(clock, {
      name: "identities",
      run: () => this.#runPass(),
      triggers: (request) => [facts.view.subscribe(() => this.#hasLocalChanges() && request(), clock)],
      // A container that starts or ends changes the links, which ends the rest.
      pace: [POLL_INTERVAL_MS, REST_MS],
      minGapMs: 100,
      backoff: { first: RETRY_MS, max: 60_000 },
      random,
      onFailure: (error) => log.warn("container identities not published", { problem: messageOf(error) }),
    });
  }

  /** Call this after a container may have been attached or detached. */
  request(): void {
    this.#controller.request();
  }

  /** Call this after the view may have become complete. */
  requestIfWaiting(): void {
    if (this.#isFirstPass) this.request();
  }

  /** Implements `AWAIT_ATTACHMENTS`. */
  require(onPublished: () => void): Cancel {
    const dependent = { onPublished };
    this.#dependents.add(dependent);
    this.#controller.requestUrgently();
    return () => void this.#dependents.delete(dependent);
  }

  /** The facts stay published, so that the containers keep working during a restart. */
  stop(): void {
    this.#isStopped = true;
    this.#cancelRetry?.();
    this.#controller.cancel();
  }

  get #inventory(): Inventory {
    return this.#options.facts.view.snapshot().inventory;
  }

  get #workloads(): LocalWorkloads {
    return this.#options.facts.publisher.workloads;
  }

  #hasLocalChanges(): boolean {
    const [before, inventory] = [this.#compared, this.#inventory];
    this.#compared = inventory;
    if (!this.#hasLeases && !this.#hasHostPorts && this.#workloads.listMesosContainers().length === 0) return false;
    const changed = inventory.since(before);
    const isLocal = (id: string): boolean => (inventory.get(id) ?? before.get(id))?.node === this.#options.facts.id;
    return changed.size > MAX_COMPARED || changed.values().some(isLocal);
  }

  async #runPass(): Promise<void> {
    const { clock, isViewComplete, listContainers } = this.#options;
    this.#cancelRetry?.();
    const waiting = [...this.#dependents].filter(({ onPublished }) => onPublished !== undefined);
    // A task source that stays down must not hide the other runtimes' containers, unless a policy could misjudge them.
    const isOverdue = this.#dependents.size === 0 && clock.monotonic() - this.#startedAt >= this.#options.maxWaitMs;
    let isReady = isViewComplete() || isOverdue;
    try {
      const containers = isReady ? listContainers() : undefined;
      isReady = containers !== undefined;
      if (containers !== undefined) this.#options.followContainers?.(containers);
      if (containers !== undefined) await this.#identify(containers, this.#isFirstPass || waiting.length > 0);
      else if (waiting.length > 0) this.#cancelRetry = clock.schedule(READINESS_POLL_MS, () => this.request());
    } catch (error) {
      // The host ports do not depend on the leases, whose last state stays.
      const kept = [...this.#workloads.leases].map(([id, { hostPorts: _, ...lease }]) => [id, lease] as const);
      if (isReady && !this.#isStopped) this.#publish(new Map(kept), this.#inventory);
      throw error;
    } finally {
      // An unreadable lease must not keep the policies from being enforced.
      if (isReady && !this.#isStopped) {
        for (const dependent of waiting.filter((each) => this.#dependents.has(each))) {
          dependent.onPublished?.();
          dependent.onPublished = undefined;
        }
      }
    }
  }

  /** With `skipsGrace`, containers that were running before the agent or the first policy are identified at once. */
  async #identify(containers: readonly LocalContainer[], skipsGrace: boolean): Promise<void> {
    const { clock } = this.#options;
    this.#isFirstPass = false;
    this.#hasLeases = containers.length > 0;
    const inventory = this.#inventory;
    const examined = containers.map((container) => this.#examine(container, inventory));
    this.#recordOwners(examined, inventory);
    const unknown = examined.flatMap(({ container, owner, unreported }) =>
      owner === undefined && (unreported.length > 0 || this.#isUnreportedLocal(container, inventory))
        ? { ...container, addresses: unreported }
        : [],
    );
    const now = clock.monotonic();
    this.#unknownSince = new Map(
      unknown.map(({ id }) => [id, skipsGrace ? Number.NEGATIVE_INFINITY : (this.#unknownSince.get(id) ?? now)]),
    );
    if (unknown.some((container) => this.#needsMesosQuery(container))) await this.#queryMesos();
    if (this.#isStopped) return;
    const unreported = unknown.flatMap((container) => this.#describe(container) ?? []);
    const leases = new Map(examined.flatMap((each) => describeExtras(each, inventory)));
    for (const { container, lease } of unreported) leases.set(idOfLease(container), lease);
    this.#publish(leases, inventory);
    if (unreported.length < unknown.length) this.#cancelRetry = clock.schedule(RETRY_MS, () => this.request());
  }

  #examine(container: LocalContainer, inventory: Inventory): Examined {
    const { facts } = this.#options;
    const reporters = container.addresses.map((address) => {
      const holder = inventory.at(address);
      // A local container must not inherit the identity that an absent node has last reported for the address.
      return holder && reportsItself(holder, address) && facts.view.isCurrent(holder.node) ? holder : undefined;
    });
    const owner = reporters.find((holder) => holder?.node === facts.id);
    return {
      container,
      owner,
      owned: container.addresses.filter((_, at) => owner !== undefined && reporters[at]?.id === owner.id),
      unreported: container.addresses.filter((_, at) => reporters[at] === undefined),
    };
  }

  /** A second report would list the container twice. */
  #isUnreportedLocal(container: LocalContainer, inventory: Inventory): boolean {
    if (container.addresses.length > 0 || this.#mayBelongToMesos(container)) return false;
    const isOther = (claimant: Workload): boolean =>
      claimant.node === this.#options.facts.id && claimant.container?.runtime !== UNKNOWN_RUNTIME;
    const { local = [] } = container;
    return local.length > 0 && !local.some(({ address }) => inventory.claimants(address).some(isOther));
  }

  /** A container can outlive its task, for example if a master has declared the task lost. */
  #recordOwners(examined: readonly Examined[], inventory: Inventory): void {
    const ids = new Set(examined.map(({ container }) => container.id));
    for (const [workload, { container }] of this.#owners)
      if (!ids.has(container) && inventory.get(workload) === undefined) this.#owners.delete(workload);
    for (const { container, owner, owned } of examined) {
      if (owner?.tasks[0]?.body.at === undefined) continue;
      // The next container at the address of a task that is still published must not inherit its identity.
      if ((this.#owners.get(owner.id)?.container ?? container.id) !== container.id) continue;
      this.#owners.set(owner.id, { container: container.id, identity: copyIdentity(owner, owned, inventory) });
    }
  }

  #mayBelongToMesos({ id, runtime }: LocalContainer): boolean {
    return this.#options.listMesosContainers !== undefined && (runtime === "docker" || MESOS_CONTAINER_ID.test(id));
  }

  /** A container that got the default identity while the Mesos agent was down is queried again at a lower rate. */
  #needsMesosQuery(container: LocalContainer): boolean {
    const published = this.#findPublished(container);
    // Mesos knows neither the ID nor the address of a Docker container's endpoint.
    if (container.runtime !== "cni" || !this.#mayBelongToMesos(container)) return false;
    if (published && published.framework !== container.runtime) return false;
    // Without a policy, the executor can register, and the task arrives without a query.
    if (this.#dependents.size === 0 && this.#waitedMs(container) < RUNTIME_GRACE_MS) return false;
    return this.#options.clock.monotonic() - this.#queriedAt >= (published ? RUNTIME_GRACE_MS : RETRY_MS);
  }

  async #queryMesos(): Promise<void> {
    const { clock, listMesosContainers, log } = this.#options;
    this.#mesos = [];
    try {
      this.#mesos = (await listMesosContainers?.()) ?? [];
    } catch (error) {
      // The task source reports an unreachable Mesos agent in `status`.
      log.debug("Mesos containers not listed", { problem: messageOf(error) });
    }
    this.#queriedAt = clock.monotonic();
  }

  #findPublished(container: LocalContainer): ContainerIdentity | undefined {
    const { leases } = this.#workloads;
    // A saved record can have the plain container ID.
    const lease = leases.get(idOfLease(container)) ?? leases.get(container.id);
    if (!lease?.isUnreported || lease.container !== undefined || lease.names.selector === undefined) return undefined;
    const { runtime, group, service, selector } = lease.names;
    // An unrecognized runtime may still be recognized.
    return { ...selector, identity: lease.identity, ...(runtime !== UNKNOWN_RUNTIME && { runtime, group, service }) };
  }

  /** Returns undefined while the container's real identity may still arrive. */
  #describe(container: LocalContainer): Unreported | undefined {
    const { id, addresses } = container;
    const known =
      this.#mesos.find((each) => each.id === id) ??
      [...this.#owners.values()].findLast((each) => each.container === id)?.identity ??
      this.#findPublished(container);
    const names = container.runtime === "cni" ? this.#options.identifyRuntime?.(id) : undefined;
    const reported = this.#workloads
      .listMesosContainers()
      .find((report) => listAddresses(report).some((address) => addresses.includes(address)));
    const describe = (owner: ContainerIdentity): Unreported => {
      const lease = {
        names: nameLease(id, owner),
        identity: owner.identity,
        isUnreported: true,
        dockerId: reported?.id,
      };
      return { container, lease: { ...lease, addresses: addresses.slice(0, LIMIT.addresses) } };
    };
    if (known !== undefined && addresses.length > 0) return describe({ ...names, ...known });
    if (this.#waitedMs(container) < this.#graceMs(container)) return undefined;
    if (addresses.length === 0) return { container, lease: describeLocalContainer(container) };
    // If Mesos has not reported the task, Docker's description is the only one.
    const { name = shortenId(id), identity } = reported ?? {};
    return describe({ framework: container.runtime, name, ...names, identity });
  }

  #waitedMs({ id }: LocalContainer): number {
    return this.#options.clock.monotonic() - (this.#unknownSince.get(id) ?? 0);
  }

  #graceMs(container: LocalContainer): number {
    const isExpected = container.runtime === "docker" && this.#options.hasDockerSource;
    return isExpected || this.#mayBelongToMesos(container) ? RUNTIME_GRACE_MS : GRACE_MS;
  }

  /** Completes `leases` with the parts that only an address ties to a workload, and publishes them. */
  #publish(leases: Map<string, Lease>, inventory: Inventory): void {
    const { facts, log } = this.#options;
    this.#addDockerContainers(leases, inventory);
    this.#addHostPorts(leases, inventory);
    for (const [container, { message: problem }] of this.#workloads.setLeases(leases))
      log.warn("container identity not published", { container, problem });
    facts.publisher.flush();
  }

  /** This step does not start from the leases, because Docker itself assigns the addresses of an overlay's bridge. */
  #addDockerContainers(leases: Map<string, Lease>, inventory: Inventory): void {
    const self = this.#options.facts.id;
    const findTask = (address: string): Workload | undefined => {
      const tasks = inventory.claimants(address).filter(({ id, node }) => node === self && isTaskKey(id));
      const reporters = tasks.filter((task) => reportsItself(task, address));
      return chooseHolder(reporters, address, self);
    };
    for (const report of this.#workloads.listMesosContainers()) {
      const [task] = listAddresses(report).flatMap((address) => findTask(address) ?? []);
      if (task === undefined) continue;
      leases.set(task.id, { ...(leases.get(task.id) ?? describeOwner(task, [], inventory)), dockerId: report.id });
    }
  }

  #addHostPorts(leases: Map<string, Lease>, inventory: Inventory): void {
    const { facts, listHostPorts } = this.#options;
    // The inventory may not show these addresses yet. The tasks of a pod share theirs.
    const leased = new Map<string, [string, Lease][]>();
    for (const [id, lease] of leases)
      for (const address of [...lease.addresses, ...(lease.container ? listAddresses(lease.container) : [])])
        leased.getOrInsert(address, []).push([id, lease]);
    const hostPorts = listHostPorts();
    this.#hasHostPorts = hostPorts.size > 0;
    for (const [address, ranges] of hostPorts) {
      // The canary has a host port too, but is no workload.
      const reported = inventory.claimants(address).filter((each) => each.node === facts.id && isReported(each));
      const holders = reported.map((each) => [localIdOf(each), describeOwner(each, [], inventory)] as const);
      for (const [id, described] of new Map([...holders, ...(leased.get(address) ?? [])])) {
        const lease = leases.get(id) ?? described;
        leases.set(id, { ...lease, hostPorts: addHostPorts(lease.hostPorts ?? [], address, ranges) });
      }
    }
  }
}

/** A container that no runtime reports. */
interface Unreported {
  readonly container: LocalContainer;
  readonly lease: Lease;
}

/** A container and the state of its overlay addresses. */
interface Examined {
  readonly container: LocalContainer;
  /** The local workload whose runtime reports the addresses in `owned`. */
  readonly owner: Workload | undefined;
  readonly owned: readonly string[];
  readonly unreported: readonly string[];
}

/** Docker's report of a Mesos task's container does not count, because it identifies no workload. */
function reportsItself({ tasks, container }: Workload, address: string): boolean {
  if (tasks[0]?.body.addresses.some((each) => each.address === address)) return true;
  return (
    container?.runtime !== "mesos" && container?.networks.some((each) => each.addresses.includes(address)) === true
  );
}

function isReported({ kind, container }: Workload): boolean {
  return kind === "task" || (kind === "container" && container?.runtime !== UNKNOWN_RUNTIME);
}

/** The CNI source's report of the container gets the same ID, and then joins the same record. */
function idOfLease({ id, runtime }: LocalContainer): string {
  return runtime === "cni" ? CNI_PREFIX + shortenId(id) : id;
}

/** The inverse of `qualifyId`. */
function localIdOf({ id, node }: Workload): string {
  return isTaskKey(id) ? id : id.slice(node.length + 1);
}

function listAddresses({ networks }: ContainerReport): string[] {
  return networks.flatMap(({ addresses }) => addresses);
}

/** Gives a reported workload the addresses that its runtime omits. */
function describeExtras({ owner, owned, unreported }: Examined, inventory: Inventory): [string, Lease][] {
  if (owner === undefined || unreported.length === 0) return [];
  const addresses = unreported.slice(0, LIMIT.addresses);
  return listPodMembers(inventory, owner, owned).map((member) => [
    localIdOf(member),
    { ...describeOwner(member, owned, inventory), addresses },
  ]);
}

function describeOwner(owner: Workload, owned: readonly string[], inventory: Inventory): Lease {
  const described = copyIdentity(owner, owned, inventory);
  return { names: nameLease(owner.runtimeId, described), identity: described.identity, addresses: [] };
}

/** Both addresses of a dual-stack container usually have the same ranges. */
function addHostPorts(known: readonly HostPorts[], address: string, ranges: readonly HostPortRange[]): HostPorts[] {
  const same = known.find((each) => Bun.deepEquals(each.ranges, ranges));
  return [...known.filter((each) => each !== same), { addresses: [...(same?.addresses ?? []), address], ranges }];
}

function copyIdentity(owner: Workload, owned: readonly string[], inventory: Inventory): ContainerIdentity {
  const { group, service, selector } = owner;
  const { framework = group, name = service } = selector ?? {};
  return { framework, name, group, service, ...mergeIdentities(listPodMembers(inventory, owner, owned)) };
}

const mergeIdentities = memoWeak((members: readonly Workload[]) => {
  const { labels, groups } = mergeLabelsAndGroups(members);
  return { identity: extractIdentity(Object.entries(labels), groups) };
});

/** Other nodes can use the addresses of these networks for other containers. */
function describeLocalContainer({ id, local = [] }: LocalContainer): Lease {
  const networks = [...Map.groupBy(local, ({ network }) => network)].map(([network, entries]) => ({
    network,
    addresses: entries.map(({ address }) => address).slice(0, LIMIT.addresses),
    aliases: [],
  }));
  const container: ContainerReport = { id: CNI_PREFIX + id, name: shortenId(id), networks, runtime: UNKNOWN_RUNTIME };
  return { names: nameContainer(container), isUnreported: true, addresses: [], container };
}
