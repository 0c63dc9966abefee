import type { DrainFact } from "../facts/fact.ts";
import type { NodeFacts } from "./node-facts.ts";

type Target = DrainFact["body"]["target"];

/** What this node was asked to drain: facts of its own, which its next self goes on with. */
export class Drains {
  readonly #facts: NodeFacts;
  readonly #now: () => number;

  constructor(facts: NodeFacts, now: () => number) {
    this.#facts = facts;
    this.#now = now;
    for (const { kind, key, body } of facts.view.ownedBy(facts.id, "drain")) facts.publisher.put({ kind, key, body });
    facts.publisher.flush();
  }

  /** Throws a NetError `invalid` for an id that can't be published. */
  add(target: Target, id: string): DrainFact {
    const since = this.#now();
    const { id: owner, publisher } = this.#facts;
    const fact = { kind: "drain" as const, key: `${target}/${id}`, body: { target, id, since } };
    publisher.publish("drain", fact.body);
    return { ...fact, owner, version: 1, observedAt: since };
  }

  delete(target: Target, id: string): void {
    this.#facts.publisher.withdraw("drain", `${target}/${id}`);
  }
}
