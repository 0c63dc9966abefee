import type { PoolFact } from "../facts/fact.ts";
import type { NodeFacts } from "./node-facts.ts";

/** Deleted pools are remembered for so long, so that a node that was away doesn't bring them back, milliseconds. */
const REMEMBERED_MS = 30 * 86_400_000;

/** The pool documents of layer 7. Each node says in facts of its own what it knows; of a pool the latest word counts,
 *  whoever said it, so that no node, and no master, is needed for it to go on. */
export class PoolDocuments {
  readonly #facts: NodeFacts;
  readonly #now: () => number;

  constructor(facts: NodeFacts, now: () => number) {
    this.#facts = facts;
    this.#now = now;
    for (const { owner, kind, key, body } of facts.view.snapshot().pools.values()) {
      const isOver = body.document === undefined && now() - body.at > REMEMBERED_MS;
      if (owner === facts.id && !isOver) facts.publisher.put({ kind, key, body });
    }
    facts.publisher.flush();
  }

  /** The latest word on each pool, deleted ones included, by name. */
  latest(): Map<string, PoolFact> {
    const latest = new Map<string, PoolFact>();
    for (const fact of this.#facts.view.snapshot().pools.values()) {
      const before = latest.get(fact.key);
      if (before === undefined || isLater(fact, before)) latest.set(fact.key, fact);
    }
    return latest;
  }

  /** Writes a document, or deletes the pool. Throws a NetError `invalid` for one that can't be published. */
  write(name: string, document: string | undefined): void {
    const before = this.latest().get(name)?.body.at ?? 0;
    const at = Math.max(this.#now(), before + 1);
    this.#facts.publisher.publish("pool", { name, at, ...(document !== undefined && { document }) });
  }

  /** Says what others say, too, so that it outlives them. */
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
