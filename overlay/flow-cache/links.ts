import type { Clock } from "../../lib/clock.ts";
import { ignoreErrno } from "../../lib/error.ts";
import type { Datapath, LinkRole } from "./kernel/datapath.ts";

const REFUSAL_MS = 10_000;
const MAX_CHECKS_PER_SWEEP = 32;

interface Attachment {
  readonly role: LinkRole;
  connections: number;
}

/**
 * The containers and uplinks that have the programs. A link gets them with its first cached connection and keeps
 * them, because kernels before 6.6 drop the link's output for a moment during each change.
 */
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

  /** Returns false if the link cannot have the filters. */
  attach(link: number, role: LinkRole): boolean {
    const known = this.#attached.get(link);
    // Nothing checks a link while it has no connections.
    if (known !== undefined && known.connections > 0) return known.role === role;
    if (known !== undefined && this.#datapath.isAttached(link, role)) return true;
    if (known !== undefined) this.detach(link);
    const now = this.#clock.monotonic();
    for (const [refused, at] of this.#refusedAt) if (now - at >= REFUSAL_MS) this.#refusedAt.delete(refused);
    if (this.#refusedAt.has(link)) return false;
    const isAttached = this.#tryAttach(link, role);
    if (isAttached) this.#attached.set(link, { role, connections: 0 });
    else this.#refusedAt.set(link, now);
    return isAttached;
  }

  count(link: number, change: 1 | -1): void {
    const attachment = this.#attached.get(link);
    if (attachment !== undefined) attachment.connections += change;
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

  /** Skips a link that has gained a connection since its check. The next check finds it again. */
  detach(link: number): void {
    if (this.#attached.get(link)?.connections !== 0) return;
    this.#datapath.detach(link);
    this.#attached.delete(link);
  }

  #tryAttach(link: number, role: LinkRole): boolean {
    return ignoreErrno(["ENODEV"], () => this.#datapath.attach(link, role)) ?? false;
  }
}
