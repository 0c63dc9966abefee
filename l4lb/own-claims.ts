import { equalIp, type Ip } from "../lib/address.ts";
import type { NameAssignment } from "./address-book.ts";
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
  readonly standing: NameAssignment | undefined;
}

/**
 * Delay before a losing claim is replaced. A returning node is marked alive before its updates arrive, and its stale
 * claims must not change a name's address in the meantime.
 */
const GIVE_UP_MS = 5000;
/** Delay before an unused claim is withdrawn. A deployment may stop a name's last task before it starts the next. */
const KEEP_MS = 60_000;

interface HeldClaim {
  readonly claim: OwnClaim;
  /** When (in monotonic time) and why the claim became stale. */
  readonly unfit: { readonly since: number; readonly reason: "address" | "gone" } | undefined;
}

/**
 * Claims the current address of every name that has a backend on this node. All hosting nodes publish the same claim,
 * so the address survives the loss of any one of them.
 */
export class OwnClaims {
  readonly #kept = new Map<string, HeldClaim>();

  /** Restores the claims from the agent's previous run. Call before any other method. */
  resume(claims: Iterable<OwnClaim>): void {
    for (const claim of claims) this.#kept.set(formatNameKey(claim), { claim, unfit: undefined });
  }

  /** Returns the claim updates for one name. `now` is Unix time and `at` is monotonic time, both in milliseconds. */
  evaluate(key: NameKey, view: ClaimView, now: number, at: number): ClaimUpdate[] {
    const text = formatNameKey(key);
    const kept = this.#kept.get(text);
    const wanted = view.hosts ? wantedClaim(key, view.standing, kept?.claim, now) : undefined;
    if (kept === undefined) return wanted === undefined ? [] : this.#setClaim(text, wanted);
    if (wanted !== undefined && equalIp(wanted.address, kept.claim.address)) {
      this.#kept.set(text, { claim: kept.claim, unfit: undefined });
      return wanted.since === kept.claim.since ? [] : this.#setClaim(text, wanted);
    }
    const reason = wanted === undefined ? ("gone" as const) : ("address" as const);
    const unfit = kept.unfit?.reason === reason ? kept.unfit : { since: at, reason };
    this.#kept.set(text, { claim: kept.claim, unfit });
    if (at - unfit.since < (reason === "gone" ? KEEP_MS : GIVE_UP_MS)) return [];
    if (wanted !== undefined) return this.#setClaim(text, wanted);
    this.#kept.delete(text);
    return [{ key: { name: key.name, family: key.family }, claim: undefined }];
  }

  /** Returns the names with stale claims, which the caller must reevaluate periodically. */
  unfit(): NameKey[] {
    const keys: NameKey[] = [];
    for (const { claim, unfit } of this.#kept.values()) if (unfit !== undefined) keys.push(claim);
    return keys;
  }

  #setClaim(text: string, claim: OwnClaim): ClaimUpdate[] {
    this.#kept.set(text, { claim, unfit: undefined });
    return [{ key: { name: claim.name, family: claim.family }, claim }];
  }
}

function wantedClaim(
  { name, family }: NameKey,
  standing: NameAssignment | undefined,
  own: OwnClaim | undefined,
  now: number,
): OwnClaim | undefined {
  if (standing === undefined) return undefined;
  const { address, since } = standing;
  // A claim that this node just published may not be in the view yet.
  const ownSince = own !== undefined && equalIp(own.address, address) ? own.since : now;
  return { name, family, address, since: since ?? ownSince };
}

function formatNameKey({ name, family }: NameKey): string {
  return `${family}/${name}`;
}
