import type { ClusterSource } from "../../cluster/source.ts";
import { MAX_WAIT_MS } from "../../cluster/view/readiness.ts";
import type { Clock } from "../../lib/clock.ts";

export interface RecordLoadingOptions {
  readonly source: Pick<ClusterSource, "isSettled" | "hasReadTasks">;
  /** Returns true once the view has the tasks of the other hosts. */
  readonly isViewComplete: () => boolean;
  /** Returns true once the other features have published their names. */
  readonly hasFeatureNames: () => boolean;
  readonly clock: Pick<Clock, "monotonic">;
}

/**
 * Returns a function that returns true while a starting agent may still lack records. After the initial sync, the wait
 * is limited, because a missing source may never respond. The result never reverts to true.
 */
export function watchRecordLoading(options: RecordLoadingOptions): () => boolean {
  const { source, isViewComplete, hasFeatureNames, clock } = options;
  const deadline = clock.monotonic() + MAX_WAIT_MS;
  const hasAllRecords = (): boolean => source.hasReadTasks && isViewComplete() && hasFeatureNames();
  let isLoaded = false;
  return () => {
    isLoaded ||= source.isSettled && (clock.monotonic() >= deadline || hasAllRecords());
    return !isLoaded;
  };
}

/** Returns a function that returns the whole seconds for which `isBehind` has been true at each of its calls. */
export function watchRecordLag(isBehind: () => boolean, clock: Pick<Clock, "monotonic">): () => number {
  let since: number | undefined;
  return () => {
    const now = clock.monotonic();
    since = isBehind() ? (since ?? now) : undefined;
    return Math.floor((now - (since ?? now)) / 1000);
  };
}
