import { equalIp, type Family, type Ip } from "../lib/address.ts";
import type { NameAssignment } from "./address-table.ts";
import type { NameKey } from "./names.ts";

/** A claim published by this node. */
export interface OwnClaim extends NameKey {
  readonly address: Ip;
  /** Unix time in milliseconds. */
  readonly since: number;
}

/** A claim to publish, or a withdrawal if `claim` is undefined. */
export interface ClaimUpdate {
  readonly key: NameKey;
  readonly claim: OwnClaim | undefined;
}

/** The inputs for deciding whether to claim a name. */
export interface ClaimView {
  /** Whether a task that this node reports is a backend of the name. */
  readonly hosts: boolean;
  readonly currentAssignment: NameAssignment | undefined;
}

/**
 * Delay before a losing claim is replaced. A returning node is marked alive before its updates arrive, and its stale
 * claims must not change a name's address in the meantime.
 */
const REPLACE_DELAY_MS = 5000;
/**
 * Delay before an unused claim is withdrawn. A deployment may stop a name's last task before it starts the replacement
 * task.
 */
const WITHDRAW_DELAY_MS = 60_000;
/** Every node stores every claim, so names that come and go quickly must not accumulate for that whole delay. */
export const MAX_UNUSED_CLAIMS = 10_000;

/**
 * Claims the current address of every name that has a backend on this node. All nodes with a backend of the name
 * publish the same claim, so the name keeps its address if one of these nodes fails.
 */
export class OwnClaims {
  readonly #claims: Record<Family, Map<string, OwnClaim>> = { 4: new Map(), 6: new Map() };
  /** The monotonic times at which the stale claims end, in ascending order. */
  readonly #losing = new Map<OwnClaim, number>();
  readonly #unused = new Map<OwnClaim, number>();

  /** Restores the claims from the agent's previous run. Call before any other method. */
  resume(claims: Iterable<OwnClaim>): void {
    for (const claim of claims) this.#replace(claim, claim);
  }

  /** Returns the claim updates for one name. `now` is Unix time and `at` is monotonic time, both in milliseconds. */
  evaluate(key: NameKey, view: ClaimView, now: number, at: number): ClaimUpdate[] {
    const current = this.#claims[key.family].get(key.name);
    const wanted = view.hosts ? buildDesiredClaim(key, view.currentAssignment, current, now) : undefined;
    if (current === undefined) return wanted === undefined ? [] : [this.#replace(key, wanted)];
    if (wanted !== undefined && equalIp(wanted.address, current.address)) {
      this.#cancelEnd(current);
      return wanted.since === current.since ? [] : [this.#replace(key, wanted)];
    }
    const isUnused = wanted === undefined;
    (isUnused ? this.#losing : this.#unused).delete(current);
    const endsAt = isUnused
      ? this.#unused.getOrInsert(current, at + WITHDRAW_DELAY_MS)
      : this.#losing.getOrInsert(current, at + REPLACE_DELAY_MS);
    return at < endsAt ? [] : [this.#replace(key, wanted)];
  }

  /** Returns the names whose stale claims end by the monotonic time `at`. The caller must reevaluate them. */
  collectDue(at: number): NameKey[] {
    const surplus = Math.max(0, this.#unused.size - MAX_UNUSED_CLAIMS);
    for (const claim of this.#unused.keys().take(surplus)) this.#unused.set(claim, Number.NEGATIVE_INFINITY);
    const due: NameKey[] = [];
    for (const ends of [this.#losing, this.#unused]) {
      for (const [claim, endsAt] of ends) {
        if (at < endsAt) break;
        due.push(claim);
      }
    }
    return due;
  }

  #cancelEnd(claim: OwnClaim): void {
    this.#losing.delete(claim);
    this.#unused.delete(claim);
  }

  #replace({ name, family }: NameKey, claim: OwnClaim | undefined): ClaimUpdate {
    const claims = this.#claims[family];
    const previous = claims.get(name);
    if (previous !== undefined) this.#cancelEnd(previous);
    if (claim === undefined) claims.delete(name);
    else claims.set(name, claim);
    return { key: { name, family }, claim };
  }
}

function buildDesiredClaim(
  { name, family }: NameKey,
  assignment: NameAssignment | undefined,
  own: OwnClaim | undefined,
  now: number,
): OwnClaim | undefined {
  if (assignment === undefined) return undefined;
  const { address, since } = assignment;
  // A claim that this node just published may not be in the view yet.
  const ownSince = own !== undefined && equalIp(own.address, address) ? own.since : now;
  return { name, family, address, since: since ?? ownSince };
}
