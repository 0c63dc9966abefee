import { asNetError, NetError } from "../../../lib/error.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import type { Services } from "../../../lib/services.ts";
import type { Task } from "../../task.ts";
import { KeyedQueue } from "../docker/keyed-queue.ts";
import { isNotFound, type NomadApi, PERMISSION_REMEDY } from "./api.ts";
import { findAllocationId, hasOrigin } from "./ids.ts";
import type { Allocation, AllocationNames, Check, Registration } from "./responses.ts";

/** The last known state of an allocation. A failed request changes none of it. */
export interface AllocationState {
  /** Undefined until Nomad has listed the allocation in this run of the agent. */
  readonly allocation: Allocation | undefined;
  /** Undefined until the first response. */
  readonly services: readonly KnownService[] | undefined;
  readonly checks: readonly Check[] | undefined;
  /** The tasks that the agent's previous run published. They stand in for the responses that are missing. */
  readonly previous: readonly Task[];
}

export interface KnownService extends Registration {
  /** Monotonic time at which the registration was first missing. */
  readonly goneSince?: number;
}

export interface WatcherOptions extends Pick<Services, "clock" | "random"> {
  readonly api: NomadApi;
  /** The tasks of the agent's previous run, from any source. */
  readonly previous: readonly Task[];
  /** Lists the allocations that have a CNI record. */
  readonly listRecorded: () => readonly AllocationNames[];
  /** Called after a state or the problem has changed. */
  readonly onChange: () => void;
}

type Entry = { -readonly [K in keyof AllocationState]: AllocationState[K] } & {
  readonly namespace: string;
  isListed: boolean;
  /** Monotonic times of the allocation's last change, and of the next request for its services. */
  changedAt: number;
  servicesDueAt: number;
  readonly errors: Map<"services" | "checks", NetError>;
};

export const CHECK_INTERVAL_MS = 1000;
/** The client updates its registrations some time after the allocation, so the requests repeat at growing intervals. */
export const MAX_SERVICE_INTERVAL_MS = 30_000;
/** A deregistered service keeps its connections for this long, or until its stopping allocation ends. */
export const DRAIN_MS = 60_000;
/** How long the list may lag behind the CNI records. */
export const UNLISTED_GRACE_MS = 10_000;
const MAX_RETRY_MS = 5000;
/** For each kind of request. By default, Nomad accepts 100 connections from one address. */
const MAX_CONCURRENT_REQUESTS = 8;

/** Follows this node's allocations with a blocking query, and polls their services and checks. */
export class AllocationWatcher {
  readonly #options: WatcherOptions;
  readonly #entries = new Map<string, Entry>();
  readonly #controllers: readonly [list: Controller, poll: Controller];
  /** The queues are separate, because only the requests for services wait for a server. */
  readonly #serviceRequests = new KeyedQueue((id) => this.#readServices(id), MAX_CONCURRENT_REQUESTS);
  readonly #checkRequests = new KeyedQueue((id) => this.#readChecks(id), MAX_CONCURRENT_REQUESTS);
  #nodeId: string | undefined;
  #index = 0;
  /** The checks are polled once in each interval, however often the list changes. */
  #checkRound = -1;
  #listError: NetError | undefined;
  /** Monotonic time since which each recorded allocation has been missing from a current list. */
  #unlistedSince = new Map<string, number>();
  #unlistedNamespaces = "";

  constructor(options: WatcherOptions) {
    this.#options = options;
    const { clock, random, previous } = options;
    const own = previous.filter((task) => !hasOrigin(task, "docker"));
    for (const [id, tasks] of Map.groupBy(own, findAllocationId))
      if (id !== undefined) this.#entries.set(id, createEntry(tasks[0]?.framework.name ?? "", tasks));
    this.#controllers = [
      startController(clock, {
        name: "nomad-allocations",
        run: () => this.#list(),
        pace: [MAX_RETRY_MS, REST_MS],
        minGapMs: 100,
        backoff: { first: 500, max: MAX_RETRY_MS },
        random,
        onFailure: (error) => this.#setListError(asNetError(error)),
      }),
      startController(clock, {
        name: "nomad-services",
        run: () => this.#poll(),
        pace: () => (this.#entries.size + this.#unlistedSince.size > 0 ? CHECK_INTERVAL_MS : REST_MS),
      }),
    ];
  }

  get states(): ReadonlyMap<string, AllocationState> {
    return this.#entries;
  }

  /** False while the list of allocations may be outdated. */
  get isCurrent(): boolean {
    return this.#nodeId !== undefined && this.#listError === undefined;
  }

  /** The most basic of the current failures. */
  get problem(): NetError | undefined {
    const [failed] = this.#entries.values().flatMap(({ errors }) => errors.values());
    if (this.#listError !== undefined || this.#unlistedNamespaces === "") return this.#listError ?? failed;
    return new NetError("unavailable", {
      tried: `read the allocations in namespace ${this.#unlistedNamespaces} from Nomad`,
      reason: "Nomad does not list allocations that run on this node",
      remedy: `${PERMISSION_REMEDY}, and check that nomad_address is this node's Nomad client`,
    });
  }

  /** Call this after the CNI records have changed. */
  review(): void {
    const [list, poll] = this.#controllers;
    this.#reviewUnlisted();
    if (this.#nodeId === undefined) list.request();
    poll.request();
  }

  async stop(): Promise<void> {
    const stopped = this.#controllers.map((controller) => controller.stop());
    this.#options.api.close();
    await Promise.all(stopped);
  }

  async #list(): Promise<void> {
    const { api, listRecorded } = this.#options;
    try {
      const nodeId = this.#nodeId ?? (await api.readNodeId(listRecorded()[0]));
      const { value, index } = await api.listAllocations(nodeId, this.#mayBlock ? this.#index : 0);
      [this.#nodeId, this.#index, this.#listError] = [nodeId, index, undefined];
      this.#applyList(value);
    } catch (error) {
      // A client that has lost its data directory returns with another ID.
      this.#nodeId = undefined;
      if (this.#entries.size + listRecorded().length > 0 || !(await api.isHostWithoutClient())) throw error;
      this.#setListError(undefined);
      return;
    }
    const [list, poll] = this.#controllers;
    if (this.#mayBlock) list.request();
    else list.requestWithin(CHECK_INTERVAL_MS, true);
    poll.request();
  }

  /** While allocations are missing, the list is polled, because a new token does not end a blocking query. */
  get #mayBlock(): boolean {
    const areAllListed = this.#unlistedSince.size === 0 && this.#entries.values().every(({ isListed }) => isListed);
    return this.isCurrent && this.#index > 0 && areAllListed;
  }

  #setListError(error: NetError | undefined): void {
    this.#listError = error;
    this.#options.onChange();
  }

  /** Keeps a running allocation that is no longer listed, because a token without permission gets an empty list. */
  #applyList(allocations: readonly Allocation[]): void {
    const { clock, listRecorded, onChange } = this.#options;
    const recorded = new Set(listRecorded().map(({ id }) => id));
    for (const entry of this.#entries.values()) entry.isListed = false;
    for (const allocation of allocations) {
      const entry = this.#entries.getOrInsertComputed(allocation.id, () => createEntry(allocation.namespace, []));
      if (entry.allocation?.modifyIndex !== allocation.modifyIndex)
        [entry.changedAt, entry.servicesDueAt] = [clock.monotonic(), clock.monotonic()];
      [entry.allocation, entry.isListed] = [allocation, true];
      if (!allocation.hasServices) entry.services ??= [];
    }
    for (const [id, { allocation }] of this.#entries)
      if (allocation?.phase === "ended" && !recorded.has(id)) this.#entries.delete(id);
    this.#reviewUnlisted();
    onChange();
  }

  #poll(): void {
    const now = this.#options.clock.monotonic();
    const round = Math.floor(now / CHECK_INTERVAL_MS);
    const isNewRound = round !== this.#checkRound;
    this.#checkRound = round;
    for (const [id, entry] of this.#entries) {
      const { allocation, services = [], checks, isListed, changedAt, servicesDueAt, errors } = entry;
      // The request for checks also shows whether an allocation that is not listed still exists.
      if (!isListed || allocation?.hasChecks) {
        if (isNewRound || checks === undefined) void this.#checkRequests.request(id);
      } else if (errors.delete("checks")) this.#options.onChange();
      if (isListed && (allocation?.hasServices || services.length > 0)) {
        if (now < servicesDueAt) continue;
        entry.servicesDueAt = now + Math.min(MAX_SERVICE_INTERVAL_MS, Math.max(1, now - changedAt));
        void this.#serviceRequests.request(id);
      } else if (errors.delete("services")) this.#options.onChange();
    }
    if (this.#reviewUnlisted()) this.#options.onChange();
  }

  /** Returns true if the problem has changed. */
  #reviewUnlisted(): boolean {
    const { clock, listRecorded } = this.#options;
    const now = clock.monotonic();
    const unlisted = this.isCurrent ? listRecorded().filter(({ id }) => !this.#entries.get(id)?.isListed) : [];
    this.#unlistedSince = new Map(unlisted.map(({ id }) => [id, this.#unlistedSince.get(id) ?? now]));
    const overdue = unlisted.filter(({ id }) => now - (this.#unlistedSince.get(id) ?? now) >= UNLISTED_GRACE_MS);
    const before = this.#unlistedNamespaces;
    this.#unlistedNamespaces = [...new Set(overdue.map(({ namespace }) => namespace))].sort().join(", ");
    return before !== this.#unlistedNamespaces;
  }

  #readServices(id: string): Promise<void> {
    const { api, clock } = this.#options;
    return this.#update(id, "services", async (entry) => {
      if (entry.allocation === undefined) return;
      const retryAt = clock.monotonic() + MAX_RETRY_MS;
      const current = await api.listServices(entry.allocation).catch((error) => {
        entry.servicesDueAt = Math.min(entry.servicesDueAt, retryAt);
        // Purging a job deletes its allocations without ending the blocking query for the list.
        if (isNotFound(error)) return [];
        throw error;
      });
      const now = clock.monotonic();
      const gone = (entry.services ?? [])
        .filter((service) => !current.some((each) => each.id === service.id))
        .map((service) => ({ goneSince: now, ...service }))
        .filter(({ goneSince }) => entry.allocation?.phase === "stopping" || now - goneSince < DRAIN_MS);
      entry.services = [...current, ...gone];
    });
  }

  #readChecks(id: string): Promise<void> {
    return this.#update(id, "checks", async (entry) => {
      try {
        entry.checks = await this.#options.api.listChecks({ id, namespace: entry.namespace });
      } catch (error) {
        if (!isNotFound(error)) throw error;
        // The client has not received the allocation yet, or has deleted it.
        entry.checks = [];
        if (!entry.isListed && this.isCurrent) this.#entries.delete(id);
      }
    });
  }

  /** Runs one request for an allocation, records its failure and reports any change. Never rejects. */
  async #update(id: string, kind: "services" | "checks", read: (entry: Entry) => Promise<void>): Promise<void> {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    const describe = () => [entry[kind], entry.errors.get(kind)?.message, this.#entries.has(id)];
    const before = describe();
    try {
      await read(entry);
      entry.errors.delete(kind);
    } catch (error) {
      entry.errors.set(kind, asNetError(error));
    }
    if (!Bun.deepEquals(before, describe())) this.#options.onChange();
  }
}

function createEntry(namespace: string, previous: readonly Task[]): Entry {
  const unknown = { allocation: undefined, services: undefined, checks: undefined };
  return { ...unknown, namespace, previous, isListed: false, changedAt: 0, servicesDueAt: 0, errors: new Map() };
}
