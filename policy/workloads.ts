import type { HostPortRange, HostPortsFact } from "../facts/fact.ts";
import type { FactView, ViewDelta } from "../facts/view.ts";
import { contains, type Prefix, parseIp } from "../lib/address.ts";
import type { Cancel, Clock } from "../lib/clock.ts";
import type { Changes } from "../lib/collections/delta.ts";
import { Subscribers } from "../lib/scheduling/subscribers.ts";
import {
  buildClaims,
  type Claim,
  type ClaimContext,
  containerKey,
  containerKeyOf,
  describeFact,
  type IndexedWorkload,
  type WorkloadFact,
  type WorkloadFacts,
} from "./workload-claims.ts";
import { AddressHolders, type WorkloadDelta } from "./workload-holders.ts";

export type { IndexedWorkload, WorkloadDelta };

/** One address range of an overlay. */
export interface OverlayPrefix {
  readonly name: string;
  readonly prefix: Prefix;
}

export interface WorkloadIndexOptions {
  /** This node's ID. */
  readonly self: string;
  readonly view: Pick<FactView, "snapshot" | "subscribe">;
  readonly clock: Pick<Clock, "schedule" | "scope">;
  readonly overlays: readonly OverlayPrefix[];
}

interface Entry extends WorkloadFacts {
  claims: readonly Claim[];
}

/** The tables of the view that describe workloads. An unreachable workload keeps its identity. */
const TABLES = ["tasks", "endpoints", "attachments"] as const;

/** Tasks per turn of the event loop. One batch takes a few milliseconds. */
const BATCH_SIZE = 500;

/** Derives the cluster's workloads from the fact view. An update costs time proportional to the facts that changed. */
export class WorkloadIndex extends AddressHolders {
  readonly #options: WorkloadIndexOptions;
  readonly #context: ClaimContext;
  readonly #entries = new Map<string, Entry>();
  /** By node and container address. */
  readonly #hostPorts = new Map<string, readonly HostPortRange[]>();
  readonly #dirty = new Set<string>();
  readonly #readers = new Subscribers<[WorkloadDelta]>();
  readonly #loading = Promise.withResolvers<void>();
  readonly #unsubscribe: () => void;
  #overlays: readonly OverlayPrefix[];
  #nodeByAddress = new Map<string, string>();
  #cancelBatch: Cancel | undefined;
  #isViewComplete = false;
  #isComplete = false;

  constructor(options: WorkloadIndexOptions) {
    const context: ClaimContext = {
      self: options.self,
      overlayOf: (address) => this.overlayOf(address),
      nodeAt: (address) => this.#nodeByAddress.get(address),
      hostPortsAt: (node, address) => this.#hostPorts.get(`${node} ${address}`),
    };
    super(context);
    this.#context = context;
    this.#options = options;
    this.#overlays = options.overlays;
    const snapshot = options.view.snapshot();
    this.#readNodes();
    for (const table of TABLES) for (const fact of snapshot[table].values()) this.#putFact(fact);
    for (const fact of snapshot.hostPorts.values()) this.#setHostPorts(fact, fact.body.ranges);
    this.#unsubscribe = options.view.subscribe((delta) => this.#applyDelta(delta), options.clock);
    this.#settle();
  }

  /** True once a missing workload can be assumed not to exist. Never reverts. Subscribers are notified. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** False while changes of the view are waiting for the next batch. */
  get isCurrent(): boolean {
    return this.#dirty.size === 0;
  }

  /** Resolves once the index reflects the view that it started with, or is stopped. */
  get loaded(): Promise<void> {
    return this.#loading.promise;
  }

  /** Yields the tasks that share their node's addresses, which policies cannot control. Scans all tasks. */
  *hostModeTasks(): Generator<IndexedWorkload> {
    for (const { task } of this.#entries.values())
      if (task?.body.mode === "host" && task.body.state === "running") yield describeFact(task, this.#context);
  }

  /** Calls `reader` after each change, possibly during an update of the view. It must return promptly. */
  subscribe(reader: (delta: WorkloadDelta) => void): () => void {
    return this.#readers.add(reader, this.#options.clock);
  }

  setOverlays(overlays: readonly OverlayPrefix[]): void {
    if (Bun.deepEquals(overlays, this.#overlays)) return;
    this.#overlays = overlays;
    for (const key of this.#entries.keys()) this.#dirty.add(key);
    this.#settle();
  }

  /** Declares that the view has the tasks of all nodes. */
  markViewComplete(): void {
    this.#isViewComplete = true;
    this.#settle();
  }

  stop(): void {
    this.#unsubscribe();
    this.#cancelBatch?.();
    this.#loading.resolve();
  }

  overlayOf(address: string): string | undefined {
    const ip = parseIp(address);
    return this.#overlays.find(({ prefix }) => contains(prefix, ip))?.name;
  }

  #applyDelta(delta: ViewDelta): void {
    for (const table of TABLES) {
      const { added, changed, removed }: Changes<WorkloadFact> = delta[table];
      for (const { value } of removed) this.#removeFact(value);
      for (const { before } of changed) this.#removeFact(before);
      for (const { value } of added) this.#putFact(value);
      for (const { after } of changed) this.#putFact(after);
    }
    this.#applyHostPorts(delta.hostPorts);
    const { added, removed, changed } = delta.nodes;
    const hasMoved = changed.some(
      ({ before, after }) => `${before.fact.body.addresses}` !== `${after.fact.body.addresses}`,
    );
    if (hasMoved || added.length + removed.length > 0) this.#readNodes();
    this.#settle();
  }

  #applyHostPorts({ added, changed, removed }: Changes<HostPortsFact>): void {
    for (const { value } of removed) this.#setHostPorts(value, undefined);
    for (const { value } of added) this.#setHostPorts(value, value.body.ranges);
    for (const { after } of changed) this.#setHostPorts(after, after.body.ranges);
  }

  #setHostPorts({ owner, body: { address } }: HostPortsFact, ranges: readonly HostPortRange[] | undefined): void {
    if (ranges === undefined) this.#hostPorts.delete(`${owner} ${address}`);
    else this.#hostPorts.set(`${owner} ${address}`, ranges);
    const holder = this.at(address);
    if (holder !== undefined) this.#dirty.add(containerKeyOf(holder));
  }

  /** A Mesos master reports a task's host only by address. */
  #readNodes(): void {
    const before = this.#nodeByAddress;
    const nodes = [...this.#options.view.snapshot().nodes.values()].map(({ fact }) => fact);
    nodes.sort((a, b) => a.observedAt - b.observedAt);
    this.#nodeByAddress = new Map(nodes.flatMap(({ key, body }) => body.addresses.map((address) => [address, key])));
    const hasChanged = (address: string): boolean => before.get(address) !== this.#nodeByAddress.get(address);
    for (const [key, { task }] of this.#entries)
      if (task?.body.observer === "master" && task.body.agent.addresses.some(hasChanged)) this.#dirty.add(key);
  }

  #putFact(fact: WorkloadFact): void {
    const key = containerKey(fact);
    const entry = this.#entries.get(key) ?? { claims: [] };
    this.#entries.set(key, Object.assign(entry, { [fact.kind]: fact }));
    this.#dirty.add(key);
  }

  #removeFact(fact: WorkloadFact): void {
    const key = containerKey(fact);
    const entry = this.#entries.get(key);
    if (entry?.[fact.kind] !== fact) return;
    entry[fact.kind] = undefined;
    this.#dirty.add(key);
  }

  /** Evaluates one batch of modified tasks, and schedules the next batch if more remain. */
  #settle(): void {
    if (this.#cancelBatch !== undefined) return;
    if (this.#dirty.size === 0 && this.#isComplete) return;
    const withdrawn: Claim[] = [];
    const added: Claim[] = [];
    for (const key of this.#dirty.values().take(BATCH_SIZE)) {
      this.#dirty.delete(key);
      const entry = this.#entries.get(key);
      if (entry === undefined) continue;
      withdrawn.push(...entry.claims);
      entry.claims = buildClaims(key, entry, this.#context);
      added.push(...entry.claims);
      if ((entry.task ?? entry.endpoint ?? entry.attachment) === undefined) this.#entries.delete(key);
    }
    const delta = this.replaceClaims(withdrawn, added);
    const wasComplete = this.#isComplete;
    if (this.#dirty.size === 0) {
      this.#isComplete = this.#isViewComplete;
      this.#loading.resolve();
    } else {
      this.#cancelBatch = this.#options.clock.schedule(0, () => {
        this.#cancelBatch = undefined;
        this.#settle();
      });
    }
    if (delta.workloads.length > 0 || wasComplete !== this.#isComplete) this.#readers.notify(delta);
  }
}
