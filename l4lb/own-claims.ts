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

/** When (in monotonic time) and why a claim became stale. */
interface Staleness {
  readonly since: number;
  readonly reason: "address" | "gone";
}

/**
 * Claims the current address of every name that has a backend on this node. All nodes with a backend of the name
 * publish the same claim, so the name keeps its address if one of these nodes fails.
 */
export class OwnClaims {
  readonly #claims: Record<Family, Map<string, OwnClaim>> = { 4: new Map(), 6: new Map() };
  readonly #stale = new Map<OwnClaim, Staleness>();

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
      this.#stale.delete(current);
      return wanted.since === current.since ? [] : [this.#replace(key, wanted)];
    }
    const reason = wanted === undefined ? "gone" : "address";
    const previous = this.#stale.get(current);
    const since = previous?.reason === reason ? previous.since : at;
    this.#stale.set(current, { since, reason });
    return at - since < (reason === "gone" ? WITHDRAW_DELAY_MS : REPLACE_DELAY_MS) ? [] : [this.#replace(key, wanted)];
  }

  /** Returns the names with stale claims, which the caller must reevaluate periodically. */
  stale(): NameKey[] {
    return [...this.#stale.keys()];
  }

  #replace({ name, family }: NameKey, claim: OwnClaim | undefined): ClaimUpdate {
    const claims = this.#claims[family];
    const previous = claims.get(name);
    if (previous !== undefined) this.#stale.delete(previous);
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
