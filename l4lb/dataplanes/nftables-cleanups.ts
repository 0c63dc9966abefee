import type { Kernel } from "../../kernel/kernel.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { joinBackends } from "../service.ts";
import { StuckHandshakes } from "./nftables-handshakes.ts";
import { deleteStaleAffinities, type ServiceTransition } from "./nftables-sticky.ts";
import { FlowCleanup } from "./vip-flows.ts";

/**
 * A batch with this many new services is probably part of a large load. Its conntrack scan waits for `BULK_DELAY_MS`,
 * so that one scan covers many batches.
 */
const BULK_SERVICES = 16;
const BULK_DELAY_MS = 1000;

/**
 * Deletes affinity and conntrack entries for removed backends. Work stays queued until it succeeds, because reading the
 * services back does not reveal stale entries.
 */
export class PendingCleanups {
  /** Indexed by service key. */
  readonly #changes = new Map<string, ServiceTransition>();
  readonly #flows = new FlowCleanup();
  readonly #handshakes: StuckHandshakes;
  #cancelScan: Cancel | undefined;

  constructor(private readonly clock: Pick<Clock, "schedule">) {
    this.#handshakes = new StuckHandshakes(clock);
  }

  /** True if pending work needs a retry. */
  get isStuck(): boolean {
    return this.#changes.size > 0 || (this.#flows.problem ?? this.#handshakes.flows.problem) !== undefined;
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
    const scanned = changes.filter((change) => {
      const needsScan = needsFlowCleanup(change);
      this.#flows.add(change.key, change.after?.backends ?? [], needsScan);
      return needsScan;
    });
    for (const [key, change] of this.#changes) this.#handshakes.follow(kernel.conntrack, key, change);
    this.#changes.clear();
    if (scanned.length >= BULK_SERVICES && scanned.every(isCreation)) {
      this.#cancelScan ??= this.clock.schedule(BULK_DELAY_MS, () => this.#scan(kernel));
    } else if (scanned.length > 0) this.#scan(kernel);
  }

  close(): void {
    this.#stopWaiting();
    this.#handshakes.close();
  }

  #stopWaiting(): void {
    this.#cancelScan?.();
    this.#cancelScan = undefined;
  }

  #scan(kernel: Kernel): void {
    this.#stopWaiting();
    void this.#flows.run(kernel.conntrack);
  }

  /** Retries pending work, then throws the previous attempt's error, if any. */
  retry(kernel: Kernel): void {
    const failed = [this.#flows, this.#handshakes.flows].filter((flows) => flows.problem !== undefined);
    const problem = failed[0]?.problem;
    for (const flows of failed) void flows.run(kernel.conntrack);
    this.run(kernel);
    if (problem !== undefined) throw problem;
  }
}

function isCreation({ before, after, damaged }: ServiceTransition): boolean {
  return before === undefined && after !== undefined && !damaged;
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
