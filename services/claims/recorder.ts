import type { ClaimFact } from "../../facts/fact.ts";
import { claims } from "../../facts/kinds/claim.ts";
import type { Publisher } from "../../facts/publisher.ts";
import { type Holding, isSameOwner, keyOfClaim } from "../../inventory/claims/claim.ts";
import type { KnownBid, OwnershipReader } from "../../inventory/claims/ownership.ts";
import type { Clock } from "../../lib/clock.ts";

/** How long a claim stays reserved after its service's last task has stopped, so that it outlasts a redeployment. */
export const RESERVATION_MS = 600_000;

export interface RecorderOptions {
  readonly ownership: OwnershipReader;
  readonly publisher: Pick<Publisher, "owner" | "put" | "remove" | "flush">;
  /** The holdings that the agent's previous run has published. */
  readonly previous: readonly ClaimFact[];
  readonly clock: Pick<Clock, "now" | "monotonic">;
}

/** All bids for one claim. */
interface Rivalry {
  readonly bids: readonly KnownBid[];
  /** True if a running task is refused because of another owner. */
  readonly isContested: boolean;
  /** True if this node reports a task that makes one of the bids. */
  readonly isInvolved: boolean;
}

/**
 * Publishes this node's holdings. A node records a local task's accepted bid that no node has recorded yet, and
 * keeps the holding wherever the service's tasks move.
 */
export class ClaimRecorder {
  readonly #options: RecorderOptions;
  readonly #changed = new Set<string>();
  /** The keys of the claims that this node holds for a service without tasks. */
  readonly #reserved = new Set<string>();
  /** When each of those reservations ends, in monotonic time and as published. A restart extends the reservation. */
  readonly #ends = new WeakMap<KnownBid, { readonly deadline: number; readonly until: number }>();

  constructor(options: RecorderOptions) {
    this.#options = options;
    for (const { body } of options.previous) {
      this.#put(body);
      this.#changed.add(keyOfClaim(body.claim));
    }
    options.publisher.flush();
  }

  /** Returns true if a reconciliation is needed. Most claims need no holding, so they are not even remembered. */
  notice(key: string): boolean {
    const bids = this.#options.ownership.listBids(key);
    if (bids.every((bid) => bid.isCommon && bid.refusal === undefined && bid.holdings.length === 0)) return false;
    this.#changed.add(key);
    return true;
  }

  /** Updates the holdings of the changed claims, and ends expired reservations. Call it only with a complete view. */
  pass(): void {
    const keys = this.#changed.union(this.#reserved);
    this.#changed.clear();
    this.#reserved.clear();
    for (const key of keys) this.#update(key);
    this.#options.publisher.flush();
  }

  /** Ends this node's reservations for a group that will not return. */
  release(group: string): void {
    for (const key of this.#changed.union(this.#reserved))
      for (const bid of this.#options.ownership.listBids(key))
        if (bid.claimant.group === group && bid.tasks === 0) this.#remove(bid);
    this.#options.publisher.flush();
  }

  #update(key: string): void {
    const { ownership, publisher } = this.#options;
    const bids = ownership.listBids(key);
    const isContested = hasRefusedTask(bids);
    const rivalry: Rivalry = { bids, isContested, isInvolved: bids.some(({ localTasks }) => localTasks > 0) };
    for (const bid of bids) {
      const own = bid.holdings.find(({ owner }) => owner === publisher.owner)?.body;
      const since = own === undefined ? this.#begin(bid, rivalry) : own.since;
      if (bid.tasks > 0) this.#ends.delete(bid);
      if (since === undefined) continue;
      if (bid.refusal !== undefined || isDuplicate(bid, since, publisher.owner)) this.#remove(bid);
      else if (bid.tasks > 0) this.#put({ claim: bid.claim, claimant: bid.claimant, since, isContested });
      else this.#reserve(bid, own, bids);
    }
  }

  #reserve(bid: KnownBid, own: Holding | undefined, bids: readonly KnownBid[]): void {
    const { clock } = this.#options;
    const { deadline, until } = this.#ends.getOrInsertComputed(bid, () => ({
      deadline: clock.monotonic() + RESERVATION_MS,
      until: clock.now() + RESERVATION_MS,
    }));
    if (own !== undefined && (clock.monotonic() < deadline || awaitsOperator(bid, bids))) {
      this.#reserved.add(keyOfClaim(bid.claim));
      this.#put({ ...own, until });
    } else this.#remove(bid);
  }

  /**
   * Returns the time for a new holding, or undefined if this node need not publish one. The node of a refused task also
   * records the owner, whose own node may not have done so.
   */
  #begin(bid: KnownBid, { bids, isContested, isInvolved }: Rivalry): number | undefined {
    const isWanted = isContested ? isInvolved : bid.localTasks > 0 && !bid.isCommon;
    if (!isWanted || bid.refusal !== undefined || bid.holdings.length > 0) return undefined;
    // This node's clock can be behind an earlier holder's clock.
    const earlier = bids.reduce((last, { since }) => (Number.isFinite(since) ? Math.max(last, since) : last), 0);
    return Math.max(this.#options.clock.now(), earlier + 1);
  }

  #put(body: Holding): void {
    const { publisher } = this.#options;
    publisher.put({ kind: "claim", key: claims.keyOf(body, publisher.owner), body });
  }

  #remove(bid: KnownBid): void {
    const { publisher } = this.#options;
    publisher.remove({ kind: "claim", key: claims.keyOf({ ...bid, isContested: false }, publisher.owner) });
  }
}

/** Returns true if a reservation does not expire, because a group that was refused while the owner ran still waits. */
export function awaitsOperator(bid: KnownBid, bids: readonly KnownBid[]): boolean {
  return bid.holdings.some(({ body }) => body.isContested) && hasRefusedTask(bids) && !hasSuccessor(bid, bids);
}

function hasRefusedTask(bids: readonly KnownBid[]): boolean {
  return bids.some(({ tasks, refusal }) => tasks > 0 && refusal?.owner !== undefined);
}

/** Replicas that start together are recorded by several nodes. The earliest holding is enough. */
function isDuplicate({ holdings }: KnownBid, since: number, self: string): boolean {
  return holdings.some(({ owner, body }) => body.since < since || (body.since === since && owner < self));
}

/** Returns true if another service of the same group holds the claim now. */
function hasSuccessor(bid: KnownBid, bids: readonly KnownBid[]): boolean {
  return bids.some(
    (other) => other.tasks > 0 && other.holdings.length > 0 && isSameOwner(other.claimant, bid.claimant),
  );
}
