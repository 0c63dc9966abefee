import type { PoolFact } from "../facts/fact.ts";
import type { NodeFacts } from "./node-facts.ts";

/** Lifetime of a deleted pool's tombstone, which stops a returning node from restoring the pool. */
const TOMBSTONE_TTL_MS = 30 * 86_400_000;

/**
 * Replicates layer 7 pool definitions. Each node publishes its own copy and the latest write wins, so a pool does not
 * depend on any single node or master.
 */
export class PoolDocuments {
  readonly #facts: NodeFacts;
  readonly #now: () => number;

  constructor(facts: NodeFacts, now: () => number) {
    this.#facts = facts;
    this.#now = now;
    for (const { owner, kind, key, body } of facts.view.snapshot().pools.values()) {
      const isExpired = body.document === undefined && now() - body.at > TOMBSTONE_TTL_MS;
      if (owner === facts.id && !isExpired) facts.publisher.put({ kind, key, body });
    }
    facts.publisher.flush();
  }

  /** Returns the latest version of each pool by name, including tombstones. */
  latest(): Map<string, PoolFact> {
    const latest = new Map<string, PoolFact>();
    for (const fact of this.#facts.view.snapshot().pools.values()) {
      const before = latest.get(fact.key);
      if (before === undefined || isLater(fact, before)) latest.set(fact.key, fact);
    }
    return latest;
  }

  /**
   * Writes a definition, or deletes the pool if `document` is undefined. Throws a NetError `invalid` if the definition
   * cannot be published.
   */
  write(name: string, document: string | undefined): void {
    const before = this.latest().get(name)?.body.at ?? 0;
    const at = Math.max(this.#now(), before + 1);
    this.#facts.publisher.publish("pool", { name, at, ...(document !== undefined && { document }) });
  }

  /** Republishes other nodes' definitions, so that they survive the removal of those nodes. */
  adopt(): void {
    const { id, view, publisher } = this.#facts;
    const { pools } = view.snapshot();
    for (const [name, { kind, key, body }] of this.latest()) {
      if (pools.get(`${id}/${name}`)?.body.at !== body.at) publisher.put({ kind, key, body });
    }
    publisher.flush();
  }
}

function isLater(a: PoolFact, b: PoolFact): boolean {
  return a.body.at === b.body.at ? a.owner < b.owner : a.body.at > b.body.at;
}
