import type { Kernel } from "../kernel/kernel.ts";
import { memoLast } from "../lib/collections/memo.ts";
import type { Sysctl } from "./table.ts";

/**
 * The kernel sends a notification when one of these sysctls changes, except for accept_ra. No traffic depends on that
 * one, so the expiry of the kernel's revision is soon enough.
 */
const NOTIFIED = /\/(?:ip_forward|forwarding|rp_filter|accept_ra)$/;
/** The other sysctls are read in turn, so that the cost of a check does not grow with the number of networks. */
const READS_PER_CHECK = 8;

/** Detects changes of the overlay's sysctls. */
export class SysctlDrift {
  readonly #kernel: Pick<Kernel, "revision" | "sysctl">;
  readonly #listSilent = memoLast((all: readonly Sysctl[]) => all.filter(({ path }) => !NOTIFIED.test(path)));
  #synced: { readonly revision: number; readonly sysctls: readonly Sysctl[] } | undefined;
  #next = 0;

  constructor(kernel: Pick<Kernel, "revision" | "sysctl">) {
    this.#kernel = kernel;
  }

  /** Returns true if a sysctl differs from its desired value. */
  check(sysctls: readonly Sysctl[]): boolean {
    const revision = this.#kernel.revision();
    const isQuiet = revision === this.#synced?.revision && sysctls === this.#synced.sysctls;
    const due = isQuiet ? this.#takeTurn(this.#listSilent(sysctls)) : sysctls;
    const hasDrift = due.some(({ path, value }) => this.#kernel.sysctl(path) !== value);
    this.#synced = hasDrift ? undefined : { revision, sysctls };
    return hasDrift;
  }

  #takeTurn(silent: readonly Sysctl[]): readonly Sysctl[] {
    const start = this.#next < silent.length ? this.#next : 0;
    this.#next = start + READS_PER_CHECK;
    return silent.slice(start, this.#next);
  }
}
