import type { Cancel } from "../../../lib/clock.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import type { Services } from "../../../lib/services.ts";
import type { PodmanEngine } from "../docker/engine.ts";
import type { WatchDirectory } from "../file/source.ts";
import { watchDirectory } from "../watch-directory.ts";

/** The SQLite and BoltDB files, relative to Podman's storage directory. */
const DATABASES = ["db.sql", "libpod/bolt_state.db"];
/** One command writes to the database several times. */
const MIN_GAP_MS = 100;
const REFRESH_MS = 60_000;

export interface StopWatchOptions extends Pick<Services, "clock" | "files" | "random"> {
  readonly engine: Pick<PodmanEngine, "findStorageDirectory" | "listRunning">;
  readonly watch?: WatchDirectory;
  /** Receives the IDs of the containers that are still running. */
  readonly onList: (ids: readonly string[]) => void;
  readonly onFailure: (error: unknown) => void;
}

/**
 * Finds the containers that are shutting down. `podman stop` and `podman rm --force` send no event until the
 * process has exited, but they store the state `stopping` before they send the signal. A write to the database
 * therefore triggers a query. The file itself is never read.
 */
export function watchStops(options: StopWatchOptions): Cancel {
  const { engine, clock, files, random, onList, onFailure, watch = watchDirectory } = options;
  let directory: string | undefined;
  let unwatch: Cancel | undefined;
  let isCanceled = false;
  const controller: Controller = startController(clock, {
    name: "podman-stops",
    async run() {
      directory ??= await engine.findStorageDirectory();
      if (isCanceled) return;
      const path = DATABASES.map((name) => `${directory}/${name}`).find((each) => files.stat(each) !== undefined);
      if (path !== undefined) unwatch ??= watch(path, () => controller.request());
      const ids = await engine.listRunning();
      if (!isCanceled) onList(ids);
    },
    pace: REFRESH_MS,
    minGapMs: MIN_GAP_MS,
    backoff: { first: MIN_GAP_MS, max: 5000 },
    random,
    onFailure: (error) => void (isCanceled || onFailure(error)),
  });
  return () => {
    isCanceled = true;
    unwatch?.();
    controller.cancel();
  };
}
