import { equalIp, type Ip } from "../lib/address.ts";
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

interface HeldClaim {
  readonly claim: OwnClaim;
  /** When (in monotonic time) and why the claim became stale. */
  readonly stale: { readonly since: number; readonly reason: "address" | "gone" } | undefined;
}

/**
 * Claims the current address of every name that has a backend on this node. All nodes with a backend of the name
 * publish the same claim, so the name keeps its address if one of these nodes fails.
 */
export class OwnClaims {
  readonly #claims = new Map<string, HeldClaim>();
  #mayHaveStale = false;

  /** Restores the claims from the agent's previous run. Call before any other method. */
  resume(claims: Iterable<OwnClaim>): void {
    for (const claim of claims) this.#claims.set(formatNameKey(claim), { claim, stale: undefined });
  }

  /** Returns the claim updates for one name. `now` is Unix time and `at` is monotonic time, both in milliseconds. */
  evaluate(key: NameKey, view: ClaimView, now: number, at: number): ClaimUpdate[] {
    const mapKey = formatNameKey(key);
    const current = this.#claims.get(mapKey);
    const wanted = view.hosts ? buildDesiredClaim(key, view.currentAssignment, current?.claim, now) : undefined;
    if (current === undefined) return wanted === undefined ? [] : this.#setClaim(mapKey, wanted);
    if (wanted !== undefined && equalIp(wanted.address, current.claim.address)) {
      this.#claims.set(mapKey, { claim: current.claim, stale: undefined });
      return wanted.since === current.claim.since ? [] : this.#setClaim(mapKey, wanted);
    }
    const reason = wanted === undefined ? ("gone" as const) : ("address" as const);
    const stale = current.stale?.reason === reason ? current.stale : { since: at, reason };
    this.#claims.set(mapKey, { claim: current.claim, stale });
    this.#mayHaveStale = true;
    if (at - stale.since < (reason === "gone" ? WITHDRAW_DELAY_MS : REPLACE_DELAY_MS)) return [];
    if (wanted !== undefined) return this.#setClaim(mapKey, wanted);
    this.#claims.delete(mapKey);
    return [{ key: { name: key.name, family: key.family }, claim: undefined }];
  }

  /** Returns the names with stale claims, which the caller must reevaluate periodically. */
  stale(): NameKey[] {
    const keys: NameKey[] = [];
    if (!this.#mayHaveStale) return keys;
    for (const { claim, stale } of this.#claims.values()) if (stale !== undefined) keys.push(claim);
    this.#mayHaveStale = keys.length > 0;
    return keys;
  }

  #setClaim(mapKey: string, claim: OwnClaim): ClaimUpdate[] {
    this.#claims.set(mapKey, { claim, stale: undefined });
    return [{ key: { name: claim.name, family: claim.family }, claim }];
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

function formatNameKey({ name, family }: NameKey): string {
  return `${family}/${name}`;
}
