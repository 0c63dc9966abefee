import type { Cancel } from "../../../lib/clock.ts";
import { type SubscriberOwner, Subscribers } from "../../../lib/scheduling/subscribers.ts";
import type { Nftables } from "../../nft/nftables.ts";

/** The protected tables that one nftables socket owns. */
class Ownership {
  readonly #tables = new Set<string>();
  readonly #subscribers = new Subscribers();

  hasTables(): boolean {
    return this.#tables.size > 0;
  }

  /** Calls `listener` after the first table has become protected, and after the last one has lost its protection. */
  subscribe(listener: () => void, owner?: SubscriberOwner): Cancel {
    return this.#subscribers.add(listener, owner);
  }

  record(table: string, isOwned: boolean): void {
    const hadTables = this.hasTables();
    if (isOwned) this.#tables.add(table);
    else this.#tables.delete(table);
    if (hadTables !== this.hasTables()) this.#subscribers.notify();
  }
}

const OWNERSHIPS = new WeakMap<Nftables, Ownership>();

export function ownershipOf(nftables: Nftables): Ownership {
  return OWNERSHIPS.getOrInsertComputed(nftables, () => new Ownership());
}
