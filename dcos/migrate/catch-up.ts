import { type DnsSnapshot, listTaskNames } from "./dns-snapshot.ts";

/** The wait for the next server's names is limited, because the snapshot can become stale. */
export const MAX_CATCH_UP_MS = 30_000;
/** The share of task names that may be missing from the start. Some tasks end during every handover. */
const MAX_ENDED_SHARE = 0.1;

/**
 * Decides when the next DNS server has the names of the previous server. A missing name either has not arrived yet or
 * belongs to a task that has ended. The longer no name arrives, the larger the share of names that count as ended.
 */
export class CatchUp {
  #minMissing = Number.POSITIVE_INFINITY;
  #lastProgressMs = 0;

  /** `next` is the next server's current state, which is empty while that server is starting. */
  isComplete(previous: DnsSnapshot, next: DnsSnapshot, nowMs: number): boolean {
    const [names, knownVips] = [listTaskNames(previous), new Set(next.vips)];
    const missingVips = previous.vips.filter((vip) => !knownVips.has(vip)).length;
    const missingNames = names.filter((name) => !next.records.has(name)).length;
    if (missingVips + missingNames < this.#minMissing) {
      this.#minMissing = missingVips + missingNames;
      this.#lastProgressMs = nowMs;
    }
    const endedShare = (nowMs - this.#lastProgressMs) / MAX_CATCH_UP_MS;
    return (
      missingVips <= endedShare * previous.vips.length &&
      missingNames <= Math.max(endedShare, MAX_ENDED_SHARE) * names.length
    );
  }
}
