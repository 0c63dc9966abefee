import type { FeatureContext } from "../../agent/feature.ts";
import type { NodeFacts } from "../../cluster/view/node-facts.ts";
import type { AttachmentBody } from "../../facts/fact.ts";
import { LIMIT } from "../../facts/limit.ts";
import type { MesosContainer } from "../../inventory/adapters/mesos/containers.ts";
import { extractIdentity } from "../../inventory/identity.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { containerKeyOf } from "../workload-claims.ts";
import type { WorkloadIndex } from "../workloads.ts";

/** A local container with its overlay addresses. */
export interface LocalContainer {
  readonly id: string;
  readonly runtime: "cni" | "docker";
  readonly addresses: readonly string[];
}

type ContainerIdentity = Pick<AttachmentBody, "framework" | "name" | "identity">;

export interface AttachmentOptions extends Pick<FeatureContext, "log" | "clock" | "random"> {
  readonly facts: NodeFacts;
  readonly index: Pick<WorkloadIndex, "at" | "subscribe">;
  readonly listContainers: () => readonly LocalContainer[];
  /** Queries the local Mesos agent. Undefined if the node has none. */
  readonly listMesosContainers: (() => Promise<readonly MesosContainer[]>) | undefined;
  /** True if a task source reports every Docker container. */
  readonly hasDockerSource: boolean;
  /** Called after each pass. */
  readonly onPass: () => void;
}

/** How long a container stays closed in case its task or endpoint is about to arrive. */
export const GRACE_MS = 3000;
/** Applies instead if Docker or Mesos is expected to know the container. Its real identity may be protected. */
export const RUNTIME_GRACE_MS = 30_000;
/** Limits the load on the Mesos agent, which collects resource statistics for each query. */
const RETRY_MS = 1000;
const POLL_INTERVAL_MS = 5000;
const MESOS_CONTAINER_ID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;
const SHORT_ID_LENGTH = 12;

/**
 * Publishes an identity for each local container that no task source describes. A policy closes addresses without an
 * identity, so such a container would otherwise be cut off.
 */
export class Attachments {
  readonly #options: AttachmentOptions;
  readonly #controller: Controller;
  /** The published attachments by ID. */
  readonly #published = new Map<string, AttachmentBody>();
  /** Monotonic time since which each container has had no identity. */
  #unknownSince = new Map<string, number>();
  /** The container of each Mesos task, by task key. An entry lasts while the task or the container exists. */
  readonly #owners = new Map<string, { readonly container: string; readonly identity: ContainerIdentity }>();
  #mesos: readonly MesosContainer[] = [];
  #queriedAt = Number.NEGATIVE_INFINITY;
  #cancelRetry: Cancel | undefined;
  #isFirstPass = true;
  #isStopped = false;

  constructor(options: AttachmentOptions) {
    this.#options = options;
    const { facts, index, clock, random, log } = options;
    for (const { body } of facts.view.ownedBy(facts.id, "attachment")) this.#published.set(body.id, body);
    this.#controller = startController(clock, {
      name: "identities",
      run: () => this.#runPass().finally(options.onPass),
      triggers: (request) => [
        index.subscribe(({ workloads }) => {
          if (workloads.some(({ before, after }) => (after ?? before)?.node === facts.id)) request();
        }),
      ],
      pace: POLL_INTERVAL_MS,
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

  /** Without `withdraws`, the identities stay published, so that the containers keep working during a restart. */
  stop(withdraws: boolean): void {
    this.#isStopped = true;
    this.#cancelRetry?.();
    this.#controller.cancel();
    if (withdraws) this.#publish([]);
  }

  async #runPass(): Promise<void> {
    const { clock, listContainers } = this.#options;
    this.#cancelRetry?.();
    const all = listContainers().map((each) => ({ ...each, id: each.id.replace(/[^\w.-]/g, "_").slice(0, 128) }));
    this.#recordOwners(all);
    const unknown = all.filter((container) => this.#lacksIdentity(container));
    // Containers that were running before the first policy must not be cut off for a grace period.
    const now = this.#isFirstPass ? Number.NEGATIVE_INFINITY : clock.monotonic();
    this.#isFirstPass = false;
    this.#unknownSince = new Map(unknown.map(({ id }) => [id, this.#unknownSince.get(id) ?? now]));
    if (unknown.some((container) => this.#needsMesosQuery(container))) await this.#queryMesos();
    if (this.#isStopped) return;
    const bodies = unknown.flatMap((container) => this.#describe(container) ?? []);
    this.#publish(bodies);
    if (bodies.length < unknown.length) this.#cancelRetry = clock.schedule(RETRY_MS, () => this.#controller.request());
  }

  /** A container can outlive its task, for example if a master has declared the task lost. */
  #recordOwners(containers: readonly LocalContainer[]): void {
    const { facts, index } = this.#options;
    const { tasks } = facts.view.snapshot();
    const ids = new Set(containers.map(({ id }) => id));
    for (const [key, { container }] of this.#owners)
      if (!ids.has(container) && !tasks.has(key)) this.#owners.delete(key);
    for (const { id, addresses } of containers) {
      const holder = addresses.map((address) => index.at(address)).find((each) => each?.kind === "task");
      const fact = holder && facts.view.isCurrent(holder.node) ? tasks.get(containerKeyOf(holder)) : undefined;
      // The next container at the address of a task that is still published must not inherit its identity.
      if (!holder || fact?.body.at === undefined || (this.#owners.get(fact.key)?.container ?? id) !== id) continue;
      const identity = extractIdentity(Object.entries(holder.labels), holder.groups);
      const { framework, name } = holder;
      this.#owners.set(fact.key, { container: id, identity: { framework, name, ...(identity && { identity }) } });
    }
  }

  /** A local container must not inherit the identity that an absent node has last reported for the address. */
  #lacksIdentity({ addresses }: LocalContainer): boolean {
    const { index, facts } = this.#options;
    return addresses.some((address) => {
      const holder = index.at(address);
      return holder === undefined || holder.kind === "attachment" || !facts.view.isCurrent(holder.node);
    });
  }

  #mayBelongToMesos({ id, runtime }: LocalContainer): boolean {
    return this.#options.listMesosContainers !== undefined && (runtime === "docker" || MESOS_CONTAINER_ID.test(id));
  }

  /** A container that got the default identity while the Mesos agent was down is queried again at a lower rate. */
  #needsMesosQuery(container: LocalContainer): boolean {
    const published = this.#published.get(container.id);
    // Mesos knows neither the ID nor the address of a Docker container's endpoint.
    if (container.runtime !== "cni" || !this.#mayBelongToMesos(container)) return false;
    if (published && published.framework !== container.runtime) return false;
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
  #describe(container: LocalContainer): AttachmentBody | undefined {
    const { id, runtime } = container;
    const addresses = container.addresses.toSorted().slice(0, LIMIT.addresses);
    const since = this.#unknownSince.get(id) ?? 0;
    const known =
      this.#mesos.find((each) => each.id === id) ??
      [...this.#owners.values()].findLast((each) => each.container === id)?.identity ??
      this.#published.get(id);
    if (known !== undefined) return { ...known, id, addresses };
    if (this.#options.clock.monotonic() - since < this.#graceMs(container)) return undefined;
    // Mesos has not reported the task, so Docker's description is the only one.
    const endpoint = this.#options.facts.view
      .ownedBy(this.#options.facts.id, "endpoint")
      .find(({ body }) => body.networks.some((network) => network.addresses.some((own) => addresses.includes(own))));
    if (endpoint?.body.runtime === "mesos") {
      const { name, identity } = endpoint.body;
      return { id, framework: runtime, name, addresses, ...(identity && { identity }) };
    }
    return { id, framework: runtime, name: /^[0-9a-f]{64}$/.test(id) ? id.slice(0, SHORT_ID_LENGTH) : id, addresses };
  }

  #graceMs(container: LocalContainer): number {
    const isExpected = container.runtime === "docker" && this.#options.hasDockerSource;
    return isExpected || this.#mayBelongToMesos(container) ? RUNTIME_GRACE_MS : GRACE_MS;
  }

  #publish(bodies: readonly AttachmentBody[]): void {
    const { facts, log } = this.#options;
    const stale = new Set(this.#published.keys());
    this.#published.clear();
    for (const body of bodies) {
      try {
        facts.publisher.put({ kind: "attachment", key: body.id, body });
        this.#published.set(body.id, body);
        stale.delete(body.id);
      } catch (error) {
        log.warn("container identity not published", { container: body.id, problem: messageOf(error) });
      }
    }
    for (const key of stale) facts.publisher.remove({ kind: "attachment", key });
    facts.publisher.flush();
    // The publisher does not know the facts of the previous run.
    if (stale.size > 0) facts.withdrawStale(["attachment"]);
  }
}
