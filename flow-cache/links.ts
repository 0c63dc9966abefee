import type { Clock } from "../lib/clock.ts";
import { hasErrno } from "../lib/error.ts";
import type { Datapath, LinkRole } from "./kernel/datapath.ts";

/** Filters stay this long after a link's last connection, because the next one usually follows soon. */
export const LINGER_MS = 30_000;
const REFUSAL_MS = 10_000;
const MAX_CHECKS_PER_SWEEP = 32;

interface Attachment {
  readonly role: LinkRole;
  connections: number;
  usedAt: number;
}

/** The containers and uplinks that have filters. A link has them only while it carries cached connections. */
export class Links {
  readonly #datapath: Datapath;
  readonly #clock: Clock;
  /** In the order of their last check. */
  readonly #attached = new Map<number, Attachment>();
  readonly #refusedAt = new Map<number, number>();

  constructor(datapath: Datapath, clock: Clock) {
    this.#datapath = datapath;
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#attached.size === 0;
  }

  /** Returns false if the link cannot have the filters. */
  attach(link: number, role: LinkRole): boolean {
    const known = this.#attached.get(link);
    if (known !== undefined) return known.role === role;
    const now = this.#clock.monotonic();
    for (const [refused, at] of this.#refusedAt) if (now - at >= REFUSAL_MS) this.#refusedAt.delete(refused);
    if (this.#refusedAt.has(link)) return false;
    const isAttached = this.#tryAttach(link, role);
    if (isAttached) this.#attached.set(link, { role, connections: 0, usedAt: now });
    else this.#refusedAt.set(link, now);
    return isAttached;
  }

  count(link: number, change: 1 | -1): void {
    const attachment = this.#attached.get(link);
    if (attachment === undefined) return;
    attachment.connections += change;
    attachment.usedAt = this.#clock.monotonic();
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

  /** Detaches the links that are `broken` or have been unused for `lingerMs`. */
  *detach(lingerMs: number, broken: ReadonlySet<number> = new Set()): Generator<void> {
    for (const [link, { connections, usedAt }] of this.#attached) {
      if (connections > 0 || (!broken.has(link) && this.#clock.monotonic() - usedAt < lingerMs)) continue;
      this.#datapath.detach(link);
      this.#attached.delete(link);
      yield;
    }
  }

  #tryAttach(link: number, role: LinkRole): boolean {
    try {
      return this.#datapath.attach(link, role);
    } catch (error) {
      if (hasErrno(error, "ENODEV")) return false;
      throw error;
    }
  }
}
