import type { FeatureContext } from "../../agent/feature.ts";
import type { NodeFacts } from "../../cluster/view/node-facts.ts";
import { MAX_WAIT_MS } from "../../cluster/view/readiness.ts";
import { type AttachmentBody, KIND_BY_NAME } from "../../facts/fact.ts";
import { LIMIT } from "../../facts/limit.ts";
import type { Statement } from "../../facts/publisher.ts";
import type { RuntimeNames } from "../../inventory/adapters/cni/containerd.ts";
import type { MesosContainer } from "../../inventory/adapters/mesos/containers.ts";
import { type ContainerReport, UNKNOWN_RUNTIME } from "../../inventory/container.ts";
import { listPodMembers } from "../../inventory/holder.ts";
import { extractIdentity } from "../../inventory/identity.ts";
import { type Inventory, shortenId, type Workload } from "../../inventory/workload.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { REST_MS } from "../../lib/scheduling/rest.ts";
import type { LocalContainer } from "./local-containers.ts";

type ContainerIdentity = Omit<AttachmentBody, "id" | "addresses">;

export interface AttachmentOptions extends Pick<FeatureContext, "log" | "clock" | "random"> {
  readonly facts: NodeFacts;
  /** Until the view is complete, a container without an identity may only be waiting for its task source. */
  readonly isViewComplete: () => boolean;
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
  /** Called after each pass with the addresses of all containers. Must not throw. */
  readonly publishHostPorts: (leased: ReadonlySet<string>) => void;
}

/** How long a container stays unidentified in case its task or endpoint is about to arrive. */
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
/** Ends the ID of an attachment that only adds addresses to a workload. Its identity must end with that workload. */
const EXTRA_SUFFIX = ".extra";

/**
 * Reports the local containers, and the further addresses of containers, that no task source reports. A policy closes
 * addresses without an identity, so they would otherwise be cut off.
 */
export class AttachmentPublisher {
  readonly #options: AttachmentOptions;
  readonly #controller: Controller;
  readonly #startedAt: number;
  /** The published attachments by ID. */
  #attachments = new Map<string, AttachmentBody>();
  #published: readonly Statement[];
  /** Monotonic time since which each container has had no identity. */
  #unknownSince = new Map<string, number>();
  /** The container of each Mesos task, by workload ID. An entry lasts while the task or the container exists. */
  readonly #owners = new Map<string, { readonly container: string; readonly identity: ContainerIdentity }>();
  /** The callers of `require`. */
  readonly #dependents = new Set<{ onPublished: (() => void) | undefined }>();
  #leased: ReadonlySet<string> = new Set();
  #compared: Inventory;
  #mesos: readonly MesosContainer[] = [];
  #queriedAt = Number.NEGATIVE_INFINITY;
  #cancelRetry: Cancel | undefined;
  #isFirstPass = true;
  #isStopped = false;

  constructor(options: AttachmentOptions) {
    this.#options = options;
    const { facts, clock, random, log } = options;
    const previous = facts.view.ownedBy(facts.id, "attachment");
    for (const { body } of previous) this.#attachments.set(body.id, body);
    this.#published = previous;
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

  #hasLocalChanges(): boolean {
    const [before, inventory] = [this.#compared, this.#inventory];
    this.#compared = inventory;
    if (this.#leased.size === 0) return false;
    const changed = inventory.since(before);
    const isLocal = (id: string): boolean => (inventory.get(id) ?? before.get(id))?.node === this.#options.facts.id;
    return changed.size > MAX_COMPARED || changed.values().some(isLocal);
  }

  async #runPass(): Promise<void> {
    const { clock, isViewComplete, listContainers, publishHostPorts } = this.#options;
    this.#cancelRetry?.();
    const waiting = [...this.#dependents].filter(({ onPublished }) => onPublished !== undefined);
    // A task source that stays down must not hide the other runtimes' containers, unless a policy could misjudge them.
    const isOverdue = this.#dependents.size === 0 && clock.monotonic() - this.#startedAt >= MAX_WAIT_MS;
    let isReady = isViewComplete() || isOverdue;
    try {
      const containers = isReady ? listContainers() : undefined;
      isReady = containers !== undefined;
      if (containers !== undefined) this.#options.followContainers?.(containers);
      if (containers !== undefined) await this.#identify(containers, this.#isFirstPass || waiting.length > 0);
      else if (waiting.length > 0) this.#cancelRetry = clock.schedule(READINESS_POLL_MS, () => this.request());
    } finally {
      // An unreadable lease must not keep the policies from being enforced.
      if (isReady && !this.#isStopped) {
        publishHostPorts(this.#leased);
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
    this.#leased = new Set(
      containers.flatMap(({ addresses, local = [] }) => [...addresses, ...local.map(({ address }) => address)]),
    );
    const inventory = this.#inventory;
    const examined = containers.map((container) => this.#examine(container, inventory));
    this.#recordOwners(examined, inventory);
    const extras = examined.flatMap((each) => describeExtraAddresses(each, inventory));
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
    const statements = unknown.flatMap((container) => this.#describe(container) ?? []);
    this.#publish([...extras, ...statements]);
    if (statements.length < unknown.length) this.#cancelRetry = clock.schedule(RETRY_MS, () => this.request());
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

  /** The inventory joins reports only by overlay addresses, so a second report would list the container twice. */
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
    const published = this.#attachments.get(container.id);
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

  /** Returns undefined while the container's real identity may still arrive. */
  #describe(container: LocalContainer): Statement | undefined {
    const { id, addresses } = container;
    const known =
      this.#mesos.find((each) => each.id === id) ??
      [...this.#owners.values()].findLast((each) => each.container === id)?.identity ??
      this.#attachments.get(id);
    const names = container.runtime === "cni" ? this.#options.identifyRuntime?.(id) : undefined;
    // A saved attachment can lack its runtime's names.
    if (known !== undefined && addresses.length > 0) return toAttachment(id, { ...names, ...known }, addresses);
    if (this.#waitedMs(container) < this.#graceMs(container)) return undefined;
    if (addresses.length === 0) return toLocalEndpoint(container, this.#options.facts.id);
    // If Mesos has not reported the task, Docker's description is the only one.
    const reported = addresses
      .flatMap((address) => this.#inventory.claimants(address))
      .find(({ node, container }) => node === this.#options.facts.id && container?.runtime === "mesos")?.container;
    const { name = shortenId(id), identity } = reported ?? {};
    return toAttachment(id, { framework: container.runtime, name, ...names, ...(identity && { identity }) }, addresses);
  }

  #waitedMs({ id }: LocalContainer): number {
    return this.#options.clock.monotonic() - (this.#unknownSince.get(id) ?? 0);
  }

  #graceMs(container: LocalContainer): number {
    const isExpected = container.runtime === "docker" && this.#options.hasDockerSource;
    return isExpected || this.#mayBelongToMesos(container) ? RUNTIME_GRACE_MS : GRACE_MS;
  }

  #publish(statements: readonly Statement[]): void {
    const { facts, log } = this.#options;
    const accepted = statements.filter((statement) => {
      try {
        facts.publisher.put(statement);
        return true;
      } catch (error) {
        log.warn("container identity not published", { container: statement.key, problem: messageOf(error) });
        return false;
      }
    });
    const keys = new Set(accepted.map(({ key }) => key));
    const stale = this.#published.filter(({ key }) => !keys.has(key));
    this.#published = accepted;
    this.#attachments = new Map(
      accepted.flatMap((each) => (each.kind === "attachment" ? [[each.key, each.body]] : [])),
    );
    for (const statement of stale) facts.publisher.remove(statement);
    facts.publisher.flush();
    // The publisher does not know the facts of the previous run.
    if (stale.length > 0) facts.withdrawStale(["attachment"]);
  }
}

/** A container and the state of its overlay addresses. */
interface Examined {
  readonly container: LocalContainer;
  /** The local workload whose runtime reports the addresses in `owned`. */
  readonly owner: Workload | undefined;
  readonly owned: readonly string[];
  readonly unreported: readonly string[];
}

/** Docker's report of a Mesos task's container does not count, so its addresses need an attachment. */
function reportsItself({ tasks, container }: Workload, address: string): boolean {
  if (tasks[0]?.body.addresses.some((each) => each.address === address)) return true;
  return (
    container?.runtime !== "mesos" && container?.networks.some((each) => each.addresses.includes(address)) === true
  );
}

/** The inventory joins the attachment and its owner by their common addresses. */
function describeExtraAddresses({ container, owner, owned, unreported }: Examined, inventory: Inventory): Statement[] {
  if (owner === undefined || unreported.length === 0) return [];
  return [toAttachment(container.id + EXTRA_SUFFIX, copyIdentity(owner, owned, inventory), [...owned, ...unreported])];
}

function copyIdentity(owner: Workload, owned: readonly string[], inventory: Inventory): ContainerIdentity {
  const { group, service, legacy } = owner;
  const { framework = group, name = service } = legacy ?? {};
  const members = listPodMembers(inventory, owner, owned);
  const identity = extractIdentity(
    members.toReversed().flatMap(({ labels }) => Object.entries(labels)),
    members.flatMap(({ networkGroups }) => networkGroups),
  );
  return {
    framework,
    name,
    ...(identity && { identity }),
    ...(group !== framework && { group }),
    ...(service !== name && { service }),
  };
}

function toAttachment(id: string, identity: ContainerIdentity, addresses: readonly string[]): Statement {
  return { kind: "attachment", key: id, body: { ...identity, id, addresses: addresses.slice(0, LIMIT.addresses) } };
}

/** The addresses of an attachment would count as cluster-wide. */
function toLocalEndpoint({ id, local = [] }: LocalContainer, node: string): Statement {
  const networks = [...Map.groupBy(local, ({ network }) => network)].map(([network, entries]) => ({
    network,
    addresses: entries.map(({ address }) => address).slice(0, LIMIT.addresses),
    aliases: [],
  }));
  const body: ContainerReport = { id: `cni.${id}`, name: shortenId(id), runtime: UNKNOWN_RUNTIME, networks };
  return { kind: "local-endpoint", key: KIND_BY_NAME["local-endpoint"].keyOf(body, node), body };
}
