import { messageOf, NetError, wrapError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { adopt } from "./adopt.ts";
import { buildAssignment } from "./assignment.ts";
import { forget } from "./forget.ts";
import type { OverlayNetwork } from "./network.ts";
import { type ContainerCount, dropDiscardedSubnets, reconfigure } from "./reconfigure.ts";
import { type LiveNodes, type RegisterRules, register } from "./register.ts";
import { buildRegistry, type Change, createDraft, type Draft, type NodeRecord, type Registry } from "./registry.ts";
import type { Term } from "./store.ts";
import { type Assignment, isNodeId, type LeaderNetwork, type NodeRequest, type Refusal } from "./types.ts";

/** An update for the cluster, published after its allocations are stored. */
export interface Publication {
  /** New or changed assignments in the leader's epoch. */
  readonly assignments: readonly Assignment[];
  /** Nodes that have been forgotten. */
  readonly withdrawn: readonly string[];
  /** Present at the start of a term and when the configuration has changed. */
  readonly network: LeaderNetwork | undefined;
}

export interface LeaderOptions extends RegisterRules {
  readonly term: Term;
  /** The desired configuration. */
  readonly network: OverlayNetwork;
  readonly live: LiveNodes;
  readonly containers: ContainerCount;
  /**
   * The allocations that are in use in the cluster. If the store lacks one of these allocations, the leader adopts the
   * allocation instead of assigning new addresses to the node.
   */
  readonly existing?: { get(id: string): NodeRecord | undefined; values(): Iterable<NodeRecord> };
  /** Returns the names of the overlays that both sides of a partition have changed. */
  readonly contested?: () => ReadonlySet<string>;
  /** Must not throw. */
  readonly publish: (publication: Publication) => void;
  readonly log: Log;
}

/** Maximum operations per commit. Bounds write size and latency. */
const MAX_BATCH = 256;

/** Maximum queued requests. Larger than any cluster's node count. */
const MAX_QUEUE = 65_536;

interface Operation {
  readonly apply: (draft: Draft) => void;
  readonly done: () => void;
  readonly failed: (error: unknown) => void;
}

/**
 * Serves one leadership term. Processes requests in order and stores the changes before applying and publishing them. A
 * rejected request changes nothing. After a store failure, the stored state is unknown, so the leader discards its
 * draft and rejects all further requests. The next term reloads the store.
 */
export class OverlayLeader {
  readonly #options: LeaderOptions;
  readonly #queue: Operation[] = [];
  #registry: Registry;
  #processing: Promise<void> | undefined;
  #endReason: NetError | undefined;
  /** Aborts the wait for a commit. */
  #interrupt: (reason: NetError) => void = () => undefined;
  #networkProblem: string | undefined;
  /** The first publication of a term replaces all assignments, so it must be complete. */
  #isStarted = false;

  /** Throws a NetError `conflict` if the stored state is inconsistent. */
  constructor(options: LeaderOptions) {
    const { term, network } = options;
    this.#options = options;
    this.#registry = buildRegistry(term.stored.network ?? network, term.stored.records);
    void term.lost.then((reason) => {
      this.#end(reason);
      this.#interrupt(reason);
    });
  }

  get epoch(): number {
    return this.#options.term.epoch;
  }

  /** The committed state. */
  get registry(): Registry {
    return this.#registry;
  }

  /** The reason the desired configuration was rejected, if it was. */
  get networkProblem(): string | undefined {
    return this.#networkProblem;
  }

  /**
   * Applies the desired configuration if possible, then republishes under the new epoch. Rejects if the store fails.
   */
  async start(): Promise<void> {
    const { term, network, log } = this.#options;
    const unchanged = term.stored.network !== undefined && Bun.deepEquals(term.stored.network, network);
    if (!unchanged) {
      await this.reconfigure(network).catch((error: unknown) => {
        if (this.#endReason !== undefined || this.#networkProblem === undefined) throw error;
        log.error("overlay configuration refused", { problem: this.#networkProblem });
      });
    }
    await this.adoptExisting();
    this.#isStarted = true;
    this.#publishAll();
  }

  /**
   * Allocates the node's missing resources. Resolves once the result is stored and published, even if part of the
   * request was denied. Rejects with a NetError `invalid` for a malformed ID.
   */
  register(node: NodeRequest): Promise<void> {
    if (!isNodeId(node.id)) return Promise.reject(invalidIdError(node.id));
    return this.#enqueue((draft) => this.#register(draft, node));
  }

  /** Adopts the allocations that other leaders made, and retries rejected nodes. */
  adoptExisting(): Promise<void> {
    return this.#enqueue((draft) => {
      this.#adoptAll(draft);
      this.#retryRefused(draft);
    });
  }

  /**
   * Resolves an allocation conflict by giving a live node new addresses. The other node in the conflict keeps the
   * previous addresses.
   */
  renumber(id: string): Promise<void> {
    return this.#enqueue((draft) => {
      const node = this.#options.live(id);
      if (node === undefined) return;
      forget(draft, id);
      this.#adoptAll(draft, id);
      register(draft, node, this.#options.live, { ...this.#options, isSameHost: undefined });
    });
  }

  /** Applies the decisions of another allocator: releases the `dropped` nodes, and adds or replaces `records`. */
  replace(dropped: readonly string[], records: readonly NodeRecord[]): Promise<void> {
    return this.#enqueue((draft) => {
      const ids = records.map(({ id }) => id);
      for (const id of [...dropped, ...ids]) forget(draft, id);
      for (const record of records) adopt(draft, record);
      this.#registerAll(draft, [...ids, ...draft.refusals.keys()]);
    });
  }

  /** Releases the nodes' allocations. If any node is alive, releases nothing and rejects with a NetError `busy`. */
  forget(ids: readonly string[]): Promise<void> {
    return this.#enqueue((draft) => {
      const alive = ids.filter((id) => this.#options.live(id) !== undefined);
      if (alive.length > 0) throw aliveError(alive);
      for (const id of ids) forget(draft, id);
      this.#retryRefused(draft);
    });
  }

  /**
   * Applies a configuration. If containers or allocations prevent that, changes nothing and rejects with a NetError
   * `conflict`.
   */
  async reconfigure(network: OverlayNetwork): Promise<void> {
    try {
      await this.#enqueue((draft) => {
        reconfigure(draft, network, this.#options.containers, this.#options.contested?.());
        this.#adoptAll(draft);
        this.#registerLiveNodes(draft);
      });
      this.#networkProblem = undefined;
    } catch (error) {
      if (this.#endReason === undefined) this.#networkProblem = messageOf(error);
      throw error;
    }
  }

  #enqueue(apply: (draft: Draft) => void): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    if (this.#endReason !== undefined) reject(this.#endReason);
    else if (this.#queue.length >= MAX_QUEUE) reject(queueFullError());
    else this.#queue.push({ apply, done: resolve, failed: reject });
    // Defer processing so that simultaneous requests share one commit.
    this.#processing ??= Promise.resolve().then(() => this.#processQueue());
    return promise;
  }

  async #processQueue(): Promise<void> {
    while (this.#queue.length > 0 && this.#endReason === undefined)
      await this.#processBatch(this.#queue.splice(0, MAX_BATCH));
    this.#processing = undefined;
  }

  /** Computes, stores, applies and publishes one batch, stopping at the first failed stage. */
  async #processBatch(batch: readonly Operation[]): Promise<void> {
    const draft = createDraft(this.#registry);
    const accepted = batch.filter((operation) => tryApply(draft, operation));
    const before = this.#registry;
    try {
      if (draft.changes.length > 0) await this.#store(draft.changes);
    } catch (error) {
      this.#end(wrapError(error, "unavailable", "store allocations"));
      for (const { failed } of accepted) failed(this.#endReason);
      return;
    }
    const { changes, ...registry } = draft;
    this.#registry = registry;
    if (this.#isStarted) this.#publish(changes, before);
    for (const { done } of accepted) done();
  }

  /** Rejects as soon as the term is lost, even if the store never responds. */
  async #store(changes: readonly Change[]): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#interrupt = reject;
    this.#options.term.commit(changes).then(resolve, reject);
    await promise;
    if (this.#endReason !== undefined) throw this.#endReason;
  }

  #publish(changes: readonly Change[], before: Registry): void {
    const { refusals, records, network } = this.#registry;
    const touched = new Set(changes.flatMap((change) => (change.do === "put" ? [change.record.id] : [])));
    for (const [id, list] of refusals) if (!Bun.deepEquals(before.refusals.get(id), list)) touched.add(id);
    for (const id of before.refusals.keys()) if (!refusals.has(id)) touched.add(id);
    for (const change of changes) if (change.do === "remove") touched.add(change.id);
    const withdrawn = [...touched].filter((id) => !records.has(id) && !refusals.has(id));
    const networkChanged = changes.some((change) => change.do === "network");
    if (touched.size === 0 && !networkChanged) return;
    this.#options.publish({
      assignments: [...touched].flatMap((id) => this.#buildAssignment(id)),
      withdrawn,
      network: networkChanged ? { epoch: this.epoch, network } : undefined,
    });
  }

  #publishAll(): void {
    const { records, refusals, network } = this.#registry;
    const ids = new Set([...records.keys(), ...refusals.keys()]);
    this.#options.publish({
      assignments: [...ids].flatMap((id) => this.#buildAssignment(id)),
      withdrawn: [],
      network: { epoch: this.epoch, network },
    });
  }

  #buildAssignment(id: string): Assignment[] {
    const { records, refusals, network } = this.#registry;
    const refused = refusals.get(id) ?? [];
    const record = records.get(id);
    if (record === undefined && refused.length === 0) return [];
    return [buildAssignment(id, record, refused, network, this.epoch)];
  }

  /** Retries rejected nodes, since resources may now be free. */
  #retryRefused(draft: Draft): void {
    this.#registerAll(draft, [...draft.refusals.keys()]);
  }

  #registerLiveNodes(draft: Draft): void {
    this.#registerAll(draft, [...draft.records.keys(), ...draft.refusals.keys()]);
  }

  #registerAll(draft: Draft, ids: Iterable<string>): void {
    for (const id of new Set(ids)) {
      const node = this.#options.live(id);
      if (node !== undefined) this.#register(draft, node);
    }
  }

  /**
   * Registers a node. If the node's existing addresses are allocated to another node, the request is rejected, because
   * new addresses would disconnect the node's containers.
   */
  #register(draft: Draft, node: NodeRequest): void {
    const existing = this.#options.existing?.get(node.id);
    const refusal = existing && this.#adopt(draft, existing);
    if (refusal === undefined) register(draft, node, this.#options.live, this.#options);
    else draft.refusals.set(node.id, [refusal]);
  }

  #adoptAll(draft: Draft, exceptId?: string): void {
    for (const record of this.#options.existing?.values() ?? []) if (record.id !== exceptId) this.#adopt(draft, record);
  }

  #adopt(draft: Draft, record: NodeRecord): Refusal | undefined {
    return adopt(draft, dropDiscardedSubnets(draft.pools, record, this.#options.contested?.() ?? new Set()));
  }

  #end(reason: NetError): void {
    if (this.#endReason !== undefined) return;
    this.#endReason = reason;
    for (const { failed } of this.#queue.splice(0)) failed(reason);
    void this.#options.term.resign();
  }
}

/** Applies one request to the draft. Returns false if it was rejected, which leaves the draft unchanged. */
function tryApply(draft: Draft, { apply, failed }: Operation): boolean {
  try {
    apply(draft);
    return true;
  } catch (error) {
    failed(error);
    return false;
  }
}

export function aliveError(ids: readonly string[]): NetError {
  const more = ids.length > 10 ? ` and ${ids.length - 10} more` : "";
  return new NetError("busy", {
    tried: "remove nodes from the cluster",
    reason: `${ids.slice(0, 10).join(", ")}${more} may be alive and still using the allocated addresses`,
    remedy: "stop the agent on these nodes and wait until they are unreachable; no node was removed",
  });
}

/** IDs must be validated because they become part of a store path. */
function invalidIdError(id: string): NetError {
  return new NetError("invalid", {
    tried: `register node ${JSON.stringify(id.slice(0, 140))}`,
    reason: "a node ID must have 1 to 128 letters, digits, '_', '.' or '-' and start with a letter or digit",
    remedy: "correct the node's id file",
  });
}

function queueFullError(): NetError {
  return new NetError("busy", {
    tried: "queue a request for the overlay leader",
    reason: `${MAX_QUEUE} requests are waiting for the store`,
    remedy: "check why the store is slow; the request is retried automatically",
  });
}
