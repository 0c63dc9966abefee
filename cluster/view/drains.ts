import type { Drain, DrainBody } from "../../facts/drain.ts";
import { LIMIT } from "../../facts/limit.ts";
import type { FactChange, Snapshot } from "../../facts/view.ts";
import { formatService } from "../../inventory/workload.ts";
import type { Cancel } from "../../lib/clock.ts";
import { hasNoChanges } from "../../lib/collections/delta.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import type { ChangeRequest, Receipt } from "../definition/changes/operator-change.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { drainKind } from "../definition/kinds/drain.ts";
import { poolKind } from "../definition/kinds/pool.ts";
import { MAX_RECORD_BYTES } from "../definition/record.ts";
import { listCutOffServices } from "./last-backends.ts";
import type { NodeFacts } from "./node-facts.ts";

/** Leaves room for the record's metadata. */
const MAX_LIST_BYTES = MAX_RECORD_BYTES - 16 * 1024;

type Target = Pick<DrainBody, "target" | "id">;

/** The nodes or tasks of one request. */
export interface Targets extends Pick<DrainBody, "target"> {
  readonly ids: readonly string[];
}

export interface DrainsOptions {
  readonly definition: ClusterDefinition;
  readonly facts: Pick<NodeFacts, "id" | "view">;
  readonly now: () => number;
}

export interface DrainChange {
  /** Never empty. `owner` is the ID of the node on which the drain was requested. */
  readonly drains: readonly Pick<Drain, "owner" | "body">[];
  readonly receipt: Receipt;
}

/**
 * Stores drains in the cluster definition, and shows them in the view, which the load balancers read. If the node that
 * received a request is forgotten or expires, the drain stays in effect for as long as its target exists.
 */
export class Drains {
  readonly #options: DrainsOptions;
  readonly #cancels: readonly Cancel[];
  /** By `<owner>/<key>`. */
  #shown: ReadonlyMap<string, Drain> = new Map();
  #isStopped = false;

  constructor(options: DrainsOptions) {
    const { definition, facts } = options;
    this.#options = options;
    this.#cancels = [
      definition.subscribe(drainKind, () => this.#show()),
      facts.view.subscribe(({ nodes, registrations }) => {
        const isRelevant = !hasNoChanges(nodes) || (!hasNoChanges(registrations) && this.#listOrphaned().length > 0);
        // Deferred, because view subscribers must not change the view.
        if (isRelevant && definition.list(drainKind).size > 0) queueMicrotask(() => this.#show());
      }),
    ];
    this.#show();
  }

  /**
   * Drains all targets in one change, or none. Rejects with a NetError: `not-found` if one of them does not exist, or
   * `conflict` if a service would lose its last backend and the request is not forced.
   */
  async add({ target, ids }: Targets, request: ChangeRequest): Promise<DrainChange> {
    const { definition, facts, now } = this.#options;
    const { tried } = request;
    const since = now();
    let drains: DrainBody[] = [];
    const receipt = await this.#change(request, () => {
      const view = facts.view.snapshot();
      const missing = ids.find((id) => !exists(view, { target, id }));
      if (missing !== undefined) {
        const reason = `no such ${target}${ids.length > 1 ? `: ${missing.slice(0, 200)}` : ""}`;
        throw new NetError("not-found", { tried, reason, remedy: `see \`dcos-net ${target} ls\`` });
      }
      const own = indexDrains(this.#listOf(facts.id));
      drains = [...new Set(ids)].map((id) => own.get(keyOf({ target, id })) ?? describe(view, { target, id, since }));
      if (!request.force) requireBackends(listCutOffServices(view, drains, definition.list(poolKind).size > 0), tried);
      return new Map([[facts.id, makeRoom([...new Set([...own.values(), ...drains])], view, tried)]]);
    });
    return { drains: drains.map((body) => ({ owner: facts.id, body })), receipt };
  }

  /**
   * For each target, cancels this node's request, or else those of former nodes. If there is no such request for any
   * target, rejects with a NetError: `conflict` if other nodes have requested a drain, and otherwise `not-found`.
   */
  async cancel({ target, ids }: Targets, request: ChangeRequest): Promise<DrainChange> {
    const { facts } = this.#options;
    const keys = new Set(ids.map((id) => keyOf({ target, id })));
    let drains: DrainChange["drains"] = [];
    const receipt = await this.#change(request, () => {
      const select = (owner: string, wanted: ReadonlySet<string>) =>
        this.#listOf(owner).flatMap((body) => (wanted.has(keyOf(body)) ? { owner, body } : []));
      const own = select(facts.id, keys);
      const others = keys.difference(new Set(own.map(({ body }) => keyOf(body))));
      drains = [...own, ...this.#listOrphaned().flatMap((owner) => select(owner, others))];
      if (drains.length === 0) throw notOwnedError(facts.view.snapshot(), target, keys, request.tried);
      const keep = (owner: string) =>
        this.#listOf(owner).filter((body) => !(owner === facts.id ? keys : others).has(keyOf(body)));
      return new Map(Array.from(new Set(drains.map(({ owner }) => owner)), (owner) => [owner, keep(owner)]));
    });
    return { drains, receipt };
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
    return this.#options.definition.get(drainKind, owner)?.drains ?? [];
  }

  /** Returns the IDs of the former nodes that still have drains. */
  #listOrphaned(): string[] {
    const { definition, facts } = this.#options;
    const { nodes } = facts.view.snapshot();
    return [...definition.list(drainKind)].flatMap(([owner, { drains }]) =>
      drains.length > 0 && owner !== facts.id && !nodes.has(owner) ? owner : [],
    );
  }

  #show(): void {
    if (this.#isStopped) return;
    const { definition, facts } = this.#options;
    const [view, orphaned] = [facts.view.snapshot(), new Set(this.#listOrphaned())];
    const wanted = new Map<string, Drain>();
    for (const [owner, { drains }] of definition.list(drainKind)) {
      for (const [key, body] of indexDrains(drains))
        if (!orphaned.has(owner) || exists(view, body)) wanted.set(`${owner}/${key}`, { owner, key, body });
    }
    const changes: FactChange[] = [];
    for (const [id, drain] of this.#shown) if (!wanted.has(id)) changes.push({ type: "drain", drain, isRemoved: true });
    for (const [id, drain] of wanted)
      if (!Bun.deepEquals(drain, this.#shown.get(id))) changes.push({ type: "drain", drain });
    this.#shown = wanted;
    if (changes.length > 0) facts.view.apply(changes);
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

function describe({ inventory }: Snapshot, drain: DrainBody): DrainBody {
  const task = drain.target === "task" ? inventory.registrations.get(drain.id) : undefined;
  return task === undefined ? drain : { ...drain, service: formatService(task).slice(0, LIMIT.text) };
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
  throw new NetError("exhausted", { tried, reason: `this node would have ${kept.length} drains`, remedy });
}

function notOwnedError(
  { drains, nodes }: Snapshot,
  target: string,
  keys: ReadonlySet<string>,
  tried: string,
): NetError {
  const owners = [...drains.values()].flatMap(({ key, owner }) =>
    keys.has(key) ? (nodes.get(owner)?.fact.body.name ?? owner) : [],
  );
  if (owners.length === 0) {
    const remedy = "see `dcos-net drain ls`";
    return new NetError("not-found", { tried, reason: `the ${target} is not drained`, remedy });
  }
  const remedy = `cancel the drain on ${[...new Set(owners)].join(", ")}, or first forget a node that is lost`;
  return new NetError("conflict", { tried, reason: "the drain was created on another node", remedy });
}

function requireBackends(cutOff: readonly string[], tried: string): void {
  if (cutOff.length === 0) return;
  throw new NetError("conflict", {
    tried,
    reason: `the load balancers would have no backend for ${formatList(cutOff)}`,
    remedy: "start another replica first, or pass --force to take the service offline; nothing was changed",
  });
}
