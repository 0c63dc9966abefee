import type { DrainBody } from "../../facts/kinds/drain.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { Cancel } from "../../lib/clock.ts";
import { hasNoChanges } from "../../lib/collections/delta.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import type { ChangeRequest, Receipt } from "../definition/changes/operator-change.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { DRAIN_FEATURE, drainKind } from "../definition/kinds/drain.ts";
import { MAX_RECORD_BYTES } from "../definition/record.ts";
import type { NodeFacts } from "./node-facts.ts";

/** Leaves room for the history in the record of a change. */
const MAX_LIST_BYTES = MAX_RECORD_BYTES - 16 * 1024;

type Target = Pick<DrainBody, "target" | "id">;

export interface DrainsOptions {
  readonly definition: ClusterDefinition;
  readonly facts: NodeFacts;
  readonly now: () => number;
  readonly log: Log;
}

export interface ChangedDrain extends DrainBody {
  /** The ID of the node on which the drain was requested. */
  readonly owner: string;
  readonly receipt: Receipt;
}

/**
 * Stores drains in the cluster definition, and publishes them as facts, which the load balancers of all releases read.
 * The node that received a request publishes it. If that node is forgotten or expires, another one takes over.
 */
export class Drains {
  readonly #options: DrainsOptions;
  readonly #cancels: readonly Cancel[];
  /** The drains that an older release has published. They apply until this node has a record. */
  readonly #inherited: readonly DrainBody[];
  #published: ReadonlyMap<string, DrainBody> = new Map();
  #isStopped = false;

  /** Call before this run publishes its node fact. */
  constructor(options: DrainsOptions) {
    const { definition, facts } = options;
    this.#options = options;
    const published = facts.view.ownedBy(facts.id, "drain").map(({ body }) => body);
    const foreign = [...definition.list(drainKind)].flatMap(([owner, { drains }]) =>
      owner === facts.id ? [] : drains,
    );
    this.#inherited = published.filter((drain) => !foreign.some((each) => Bun.deepEquals(each, drain)));
    const previous = facts.view.snapshot().nodes.get(facts.id)?.fact.body;
    // During a rollback, drains changed only as facts.
    if (previous !== undefined && !previous.features?.includes(DRAIN_FEATURE) && definition.get(drainKind, facts.id)) {
      definition.delete(drainKind, facts.id);
      definition.changes.record("drain", [facts.id]);
    }
    this.#published = indexDrains(published);
    for (const [key, body] of this.#published) facts.publisher.put({ kind: "drain", key, body });
    facts.publisher.flush();
    this.#cancels = [
      definition.subscribe(drainKind, () => this.#publish()),
      facts.view.subscribe(({ nodes, tasks }) => {
        const isRelevant = !hasNoChanges(nodes) || (!hasNoChanges(tasks) && this.#listOrphaned().length > 0);
        // Deferred, because view subscribers must not publish facts.
        if (isRelevant && definition.list(drainKind).size > 0) queueMicrotask(() => this.#publish());
      }),
    ];
    this.#publish();
  }

  /** Rejects with a NetError `not-found` if the node or task does not exist. */
  async add(drained: Target, request: ChangeRequest): Promise<ChangedDrain> {
    const { facts, now } = this.#options;
    const { tried } = request;
    let drain = { ...drained, since: now() };
    const receipt = await this.#change(request, () => {
      const view = facts.view.snapshot();
      if (!exists(view, drained)) {
        const remedy = `see \`dcos-net ${drained.target} ls\``;
        throw new NetError("not-found", { tried, said: `no such ${drained.target}`, remedy });
      }
      const own = this.#listOf(facts.id);
      const present = own.find((each) => keyOf(each) === keyOf(drained));
      drain = present ?? drain;
      facts.publisher.check("drain", drain);
      return new Map([[facts.id, present ? own : makeRoom([...own, drain], view, tried)]]);
    });
    return { ...drain, owner: facts.id, receipt };
  }

  /**
   * Cancels this node's request, or else those of former nodes. Rejects with a NetError `conflict` if only other nodes
   * have requested the drain, or `not-found` if none has.
   */
  async cancel(drained: Target, request: ChangeRequest): Promise<ChangedDrain> {
    const { facts } = this.#options;
    const isDrained = (each: Target): boolean => keyOf(each) === keyOf(drained);
    let canceled = { ...drained, since: 0, owner: facts.id };
    const receipt = await this.#change(request, () => {
      const candidates = this.#listOf(facts.id).some(isDrained) ? [facts.id] : this.#listOrphaned();
      const owners = candidates.filter((owner) => this.#listOf(owner).some(isDrained));
      const [owner] = owners;
      if (owner === undefined) throw notOwnedError(facts.view.snapshot(), drained, request.tried);
      canceled = { ...canceled, ...this.#listOf(owner).find(isDrained), owner };
      return new Map(owners.map((each) => [each, this.#listOf(each).filter((drain) => !isDrained(drain))]));
    });
    return { ...canceled, receipt };
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#cancels) cancel();
  }

  /** `plan` returns the new lists by owner. */
  async #change(request: ChangeRequest, plan: () => ReadonlyMap<string, readonly DrainBody[]>): Promise<Receipt> {
    const { definition } = this.#options;
    definition.requireWritable(request.tried);
    const change = definition.changes.open(request);
    await change.admit();
    await change.store("drain", () => {
      const lists = plan();
      for (const [owner, drains] of lists) definition.put(drainKind, owner, { drains });
      return [...lists.keys()];
    });
    return change.confirm();
  }

  #listOf(owner: string): readonly DrainBody[] {
    const { definition, facts } = this.#options;
    return definition.get(drainKind, owner)?.drains ?? (owner === facts.id ? this.#inherited : []);
  }

  /** Returns the IDs of the former nodes that still have drains. */
  #listOrphaned(): string[] {
    const { definition, facts } = this.#options;
    const { nodes } = facts.view.snapshot();
    return [...definition.list(drainKind)].flatMap(([owner, { drains }]) =>
      drains.length > 0 && owner !== facts.id && !nodes.has(owner) ? owner : [],
    );
  }

  #publish(): void {
    if (this.#isStopped) return;
    const { facts, log } = this.#options;
    const view = facts.view.snapshot();
    const orphans = this.#listOrphaned().flatMap((owner) => this.#listOf(owner).filter((each) => exists(view, each)));
    const adopted = orphans.length > 0 && isFirstLiveNode(view, facts.id) ? orphans : [];
    const wanted = indexDrains([...adopted, ...this.#listOf(facts.id)]);
    if (Bun.deepEquals(wanted, this.#published)) return;
    try {
      for (const key of this.#published.keys()) if (!wanted.has(key)) facts.publisher.remove({ kind: "drain", key });
      for (const [key, body] of wanted) facts.publisher.put({ kind: "drain", key, body });
      facts.publisher.flush();
      this.#published = wanted;
    } catch (error) {
      log.warn("drains not published", { problem: messageOf(error) });
    }
  }
}

function keyOf({ target, id }: Target): string {
  return `${target}/${id}`;
}

function indexDrains(drains: readonly DrainBody[]): Map<string, DrainBody> {
  return new Map(drains.map((drain) => [keyOf(drain), drain]));
}

function exists({ nodes, inventory }: Snapshot, { target, id }: Target): boolean {
  return (target === "node" ? nodes : inventory.registrations).has(id);
}

function isFirstLiveNode({ nodes }: Snapshot, id: string): boolean {
  return !nodes
    .values()
    .some(({ fact, liveness }) => fact.key < id && liveness === "alive" && fact.body.features?.includes(DRAIN_FEATURE));
}

/** A drain outlives its task, so a full list drops the oldest drains of tasks that have ended. */
function makeRoom(drains: readonly DrainBody[], view: Snapshot, tried: string): readonly DrainBody[] {
  let excess = Buffer.byteLength(JSON.stringify(drains)) - MAX_LIST_BYTES;
  const kept = drains.filter((drain) => {
    if (excess <= 0 || exists(view, drain)) return true;
    excess -= Buffer.byteLength(JSON.stringify(drain)) + 1;
    return false;
  });
  if (excess <= 0) return kept;
  const remedy = "cancel some drains, drain whole nodes, or use another node";
  throw new NetError("exhausted", { tried, said: `this node has requested ${kept.length - 1} drains`, remedy });
}

function notOwnedError({ drains, nodes }: Snapshot, drained: Target, tried: string): NetError {
  const owners = [...drains.values()].flatMap(({ key, owner }) =>
    key === keyOf(drained) ? (nodes.get(owner)?.fact.body.name ?? owner) : [],
  );
  if (owners.length === 0) {
    const remedy = "see `dcos-net drain ls`";
    return new NetError("not-found", { tried, said: `the ${drained.target} is not drained`, remedy });
  }
  const remedy = `cancel the drain on ${owners.join(", ")}, or first forget a node that is lost`;
  return new NetError("conflict", { tried, said: "the drain was created on another node", remedy });
}
