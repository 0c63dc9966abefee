import type { Kernel } from "../../kernel/kernel.ts";
import type { LinkId } from "../../kernel/links/clsact.ts";
import { ignoreErrno } from "../../lib/error.ts";
import type { Datapath } from "./kernel/datapath.ts";
import { detachFilters, findFilters } from "./kernel/filters.ts";
import type { LinkRole } from "./kernel/model.ts";

const MAX_CHECKS_PER_REVIEW = 32;

/** The links that have the programs. */
export class Links {
  readonly #kernel: Kernel;
  readonly #datapath: Datapath;
  /** In the order of their last check. A link without a role has the programs of an earlier run. */
  readonly #attached: Map<number, LinkRole | undefined>;
  readonly #refused = new Set<number>();

  constructor(kernel: Kernel, datapath: Datapath) {
    this.#kernel = kernel;
    this.#datapath = datapath;
    this.#attached = new Map(findFilters(kernel).map(({ link }) => [link, undefined]));
  }

  /** Returns true if {@link attach} would block until the kernel's readers have left the link. */
  isNew(index: number): boolean {
    return !this.#attached.has(index) && !this.#refused.has(index);
  }

  /** Returns false if the link cannot have the programs, such as a port with a bandwidth limit. */
  attach(link: LinkId, role: LinkRole): boolean {
    if (this.#attached.get(link.index) === role) return true;
    if (this.#refused.has(link.index)) return false;
    const isAttached = ignoreErrno(["ENODEV"], () => this.#datapath.attach(link, role)) ?? false;
    if (isAttached) this.#attached.set(link.index, role);
    else this.#refused.add(link.index);
    return isAttached;
  }

  /** Checks some of the links in turn, and attaches them again if another program has removed or displaced a filter. */
  review(): void {
    this.#refused.clear();
    for (const [index, role] of [...this.#attached].slice(0, MAX_CHECKS_PER_REVIEW)) {
      this.#attached.delete(index);
      this.#attached.set(index, role !== undefined && this.#datapath.isAttached(index, role) ? role : undefined);
    }
  }

  /** Detaches the programs from all other links. */
  keepOnly(wanted: ReadonlySet<number>): void {
    for (const index of this.#attached.keys()) {
      if (wanted.has(index) && !this.#refused.has(index)) continue;
      detachFilters(this.#kernel, index);
      this.#attached.delete(index);
    }
  }
}
