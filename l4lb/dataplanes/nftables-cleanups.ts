import type { Kernel } from "../../kernel/kernel.ts";
import { joinBackends } from "../service.ts";
import { deleteStaleAffinities, type ServiceTransition } from "./nftables-sticky.ts";
import { FlowCleanup } from "./vip-flows.ts";

/**
 * Deletes affinity and conntrack entries for removed backends. Work stays queued until it succeeds, because reading the
 * services back does not reveal stale entries.
 */
export class PendingCleanups {
  /** Indexed by service key. */
  readonly #changes = new Map<string, ServiceTransition>();
  readonly #flows = new FlowCleanup();

  /** True if pending work needs a retry. */
  get isStuck(): boolean {
    return this.#changes.size > 0 || this.#flows.problem !== undefined;
  }

  add(serviceKey: string, change: ServiceTransition): void {
    const earlier = this.#changes.get(serviceKey);
    this.#changes.set(
      serviceKey,
      earlier === undefined ? change : { ...change, before: earlier.before, damaged: earlier.damaged },
    );
  }

  /** Deletes affinity entries now and flows in the background. If this throws, all work stays queued. */
  run(kernel: Kernel): void {
    if (this.#changes.size === 0) return;
    const changes = [...this.#changes.values()];
    deleteStaleAffinities(kernel, changes);
    for (const change of changes) this.#flows.add(change.key, change.after?.backends ?? [], needsFlowCleanup(change));
    this.#changes.clear();
    void this.#flows.run(kernel.conntrack);
  }

  /** Retries pending work, then throws the previous attempt's error, if any. */
  retry(kernel: Kernel): void {
    const { problem } = this.#flows;
    if (problem !== undefined) void this.#flows.run(kernel.conntrack);
    this.run(kernel);
    if (problem !== undefined) throw problem;
  }
}

/**
 * Returns true if backends may have been removed, or if the service is new, in which case conntrack may hold
 * untranslated flows to its address.
 */
function needsFlowCleanup({ before, after }: ServiceTransition): boolean {
  if (before === undefined || after === undefined) return true;
  let hasRemovedBackend = false;
  joinBackends(before.backends, after.backends, (_, to) => {
    if (to === undefined) hasRemovedBackend = true;
  });
  return hasRemovedBackend;
}
