import type { PoolFact } from "../../facts/fact.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import type { NodeFacts } from "../view/node-facts.ts";
import type { Receipt } from "./changes/operator-change.ts";
import type { ClusterDefinition } from "./definition.ts";
import { poolKind, type StoredPool } from "./kinds/pool.ts";
import { anonymousRecord, type DefinitionRecord } from "./record.ts";
import type { DefinitionReader } from "./record-set.ts";

export interface PoolDocumentsOptions {
  readonly definition: ClusterDefinition;
  readonly facts: NodeFacts;
  readonly now: () => number;
  readonly log: Log;
}

/**
 * Stores layer 7 pool definitions in the cluster definition. Some saved snapshots have a pool only as a fact, so this
 * class also imports those facts, and ensures that a live node publishes each pool as a fact.
 */
export class PoolDocuments {
  readonly #options: PoolDocumentsOptions;
  readonly #cancels: readonly Cancel[];
  #isStopped = false;

  constructor(options: PoolDocumentsOptions) {
    const { definition, facts } = options;
    this.#options = options;
    this.#cancels = [
      definition.subscribe(poolKind, () => this.#mirrorFacts()),
      facts.view.subscribe(({ pools, nodes }) => {
        const isRelevant = [pools, nodes].some(
          ({ added, changed, removed }) => added.length + changed.length + removed.length > 0,
        );
        // Deferred, because view subscribers must not publish facts.
        if (isRelevant) queueMicrotask(() => this.#mirrorFacts());
      }),
    ];
    this.#mirrorFacts();
  }

  /** Returns the latest version of each pool by name, including deleted pools. */
  latest(): ReadonlyMap<string, StoredPool> {
    return this.#options.definition.list(poolKind);
  }

  subscribe(onChange: () => void): Cancel {
    return this.#options.definition.subscribe(poolKind, onChange);
  }

  /**
   * Writes a definition, or deletes the pool if `document` is undefined. Resolves once the reachable nodes have stored
   * the change. Rejects with a NetError `invalid` if the definition cannot be published.
   */
  async write(
    name: string,
    document: string | undefined,
    nodes?: readonly string[],
    change = this.#options.definition.changes.open({ tried: `change pool ${name}`, force: undefined }),
  ): Promise<Receipt> {
    const { definition, facts, now } = this.#options;
    const tried = `${document === undefined ? "delete" : "store"} pool ${name}`;
    definition.requireWritable(tried);
    const exists = () => definition.get(poolKind, name)?.document !== undefined;
    const existed = exists();
    await change.store("pool", () => {
      if (exists() !== existed) {
        const said = `a concurrent change has ${existed ? "deleted" : "created"} the pool`;
        throw new NetError("conflict", { tried, said, remedy: "nothing was changed; see `dcos-net pool list`" });
      }
      const at = Math.max(now(), (definition.get(poolKind, name)?.at ?? 0) + 1);
      const pool = { at, ...(document !== undefined && { document }), ...(nodes && { nodes }) };
      // Facts have a stricter size limit than records.
      facts.publisher.check("pool", { name, ...pool });
      definition.put(poolKind, name, pool);
      return [name];
    });
    const stored = definition.get(poolKind, name);
    if (stored !== undefined) facts.publisher.publish("pool", { name, ...stored });
    return change.confirm();
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#cancels) cancel();
  }

  #mirrorFacts(): void {
    if (this.#isStopped) return;
    const { definition, facts, log } = this.#options;
    const copiesByName = Map.groupBy(facts.view.snapshot().pools.values(), ({ key }) => key);
    for (const name of new Set([...copiesByName.keys(), ...this.latest().keys()])) {
      const copies = copiesByName.get(name) ?? [];
      try {
        definition.merge(recordsFromPoolFacts(copies, definition));
        const pool = definition.get(poolKind, name);
        if (pool === undefined || !this.#shouldPublish(pool, copies)) continue;
        facts.publisher.put({ kind: "pool", key: name, body: { name, ...pool } });
        facts.publisher.flush();
      } catch (error) {
        log.warn("pool not shared with older releases", { name, problem: messageOf(error) });
      }
    }
  }

  /**
   * Returns true if this node must publish the pool as a fact. A node that already publishes the pool keeps its fact up
   * to date. If no live node publishes the current version, the node with the lowest ID publishes it.
   */
  #shouldPublish({ at, document }: StoredPool, copies: readonly PoolFact[]): boolean {
    const { id, view } = this.#options.facts;
    const { nodes } = view.snapshot();
    if (copies.some(({ owner }) => owner === id)) return true;
    if (document === undefined && copies.length === 0) return false;
    if (copies.some(({ owner, body }) => body.at === at && nodes.get(owner)?.liveness === "alive")) return false;
    return ![...nodes.values()].some(({ fact, liveness }) => liveness === "alive" && fact.key < id);
  }
}

/**
 * Converts pool facts to records, skipping facts that are not newer than the stored pools. The records have no version
 * or author, so that all nodes derive identical records. The lower node ID breaks a tie.
 */
export function recordsFromPoolFacts(facts: Iterable<PoolFact>, stored: DefinitionReader): DefinitionRecord[] {
  const newer = [...facts].filter(({ key, body }) => body.at > (stored.get(poolKind, key)?.at ?? -1));
  newer.sort((a, b) => a.body.at - b.body.at || (a.owner < b.owner ? 1 : -1));
  return [...new Map(newer.map(({ key, body }) => [key, body]))].map(([key, { at, document, nodes }]) => {
    const value = { at, ...(document !== undefined && { document }), ...(nodes && { nodes }) };
    return anonymousRecord(poolKind, key, value);
  });
}
