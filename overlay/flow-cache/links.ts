import type { Clock } from "../../lib/clock.ts";
import { ignoreErrno } from "../../lib/error.ts";
import type { Datapath, LinkRole } from "./kernel/datapath.ts";

const REFUSAL_MS = 10_000;
const MAX_CHECKS_PER_SWEEP = 32;
/** Spares a link whose flows come in bursts from constant changes. */
export const IDLE_LINK_MS = 20_000;
/** Each detachment blocks until the kernel's readers have left the program. */
const MAX_DETACHMENTS_PER_SWEEP = 2;

interface LinkUse {
  readonly role: LinkRole;
  /** The number of cached connections and peers. */
  users: number;
  /** Monotonic time. Undefined while the link has users, and if it keeps its programs. */
  detachAt: number | undefined;
}

/**
 * The containers and uplinks that have the programs. A link gets them with its first cached connection or peer. They
 * slow down its other traffic, so an idle link loses them again, unless that would drop its packets for a moment.
 */
export class Links {
  readonly #datapath: Datapath;
  readonly #clock: Clock;
  /** In the order of their last check. */
  readonly #attached = new Map<number, LinkUse>();
  readonly #refusedAt = new Map<number, number>();

  constructor(datapath: Datapath, clock: Clock) {
    this.#datapath = datapath;
    this.#clock = clock;
  }

  /** Returns false if the link cannot have the filters. */
  attach(link: number, role: LinkRole): boolean {
    const known = this.#attached.get(link);
    // Nothing checks a link while it has no users.
    if (known !== undefined && known.users > 0) return known.role === role;
    if (known !== undefined && this.#datapath.isAttached(link, role)) return true;
    if (known !== undefined) this.detach(link);
    const now = this.#clock.monotonic();
    for (const [refused, at] of this.#refusedAt) if (now - at >= REFUSAL_MS) this.#refusedAt.delete(refused);
    if (this.#refusedAt.has(link)) return false;
    const isAttached = this.#tryAttach(link, role);
    if (isAttached) this.#attached.set(link, { role, users: 0, detachAt: now + IDLE_LINK_MS });
    else this.#refusedAt.set(link, now);
    return isAttached;
  }

  count(link: number, change: 1 | -1): void {
    const attachment = this.#attached.get(link);
    if (attachment === undefined) return;
    attachment.users += change;
    attachment.detachAt = attachment.users === 0 ? this.#clock.monotonic() + IDLE_LINK_MS : undefined;
  }

  /** True while {@link detachIdle} has work ahead. */
  get hasIdle(): boolean {
    return this.#attached.values().some(({ detachAt }) => detachAt !== undefined);
  }

  detachIdle(): void {
    const now = this.#clock.monotonic();
    const due = [...this.#attached].filter(([, { detachAt }]) => detachAt !== undefined && detachAt <= now);
    for (const [link, attachment] of due.slice(0, MAX_DETACHMENTS_PER_SWEEP)) {
      attachment.detachAt = undefined;
      if (this.#datapath.canDetachFreely(link)) this.detach(link);
    }
  }

  /** Checks some of the links in turn. Returns the links that have disappeared or lost a filter. */
  findBroken(): Set<number> {
    const broken = new Set<number>();
    for (const [link, attachment] of [...this.#attached].slice(0, MAX_CHECKS_PER_SWEEP)) {
      this.#attached.delete(link);
      this.#attached.set(link, attachment);
      if (!this.#datapath.isAttached(link, attachment.role)) broken.add(link);
    }
    return broken;
  }

  /** Skips a link that has gained a user since its check. The next check finds it again. */
  detach(link: number): void {
    if (this.#attached.get(link)?.users !== 0) return;
    this.#datapath.detach(link);
    this.#attached.delete(link);
  }

  #tryAttach(link: number, role: LinkRole): boolean {
    return ignoreErrno(["ENODEV"], () => this.#datapath.attach(link, role)) ?? false;
  }
}
