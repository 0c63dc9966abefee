import { loadSnapshot, saveSnapshot, saveSnapshotInSteps } from "../../gossip/snapshot.ts";
import { replayTail, type SnapshotTail } from "../../gossip/snapshot-tail.ts";
import type { NodeState } from "../../gossip/state.ts";
import type { Cancel } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import type { Retries } from "../../lib/scheduling/retries.ts";
import type { Services } from "../../lib/services.ts";
import type { Files } from "../../lib/storage/files.ts";

/** Minimum interval between saves. The delay grows with the last save's duration, to limit saving to 1% of CPU time. */
const MIN_GAP_MS = 250;
const SAVE_DELAY_FACTOR = 100;
/**
 * Caps the delay between saves, so that readers of the snapshot are only a few seconds behind even if the disk is slow.
 */
const MAX_PAUSE_MS = 5000;
/** Raises that cap above 25,000 facts, where constant task changes would otherwise keep the agent encoding. */
const MAX_PAUSE_PER_FACT_MS = 0.2;
/**
 * While the tail has all of the node's own writes, a save adds only facts that the peers can supply. Each save encodes
 * every fact, so a large cluster collects more changes for it.
 */
const COVERED_PAUSE = { perFactMs: 4, maxMs: 30_000 };
/** A large load postpones the save, which would otherwise encode every fact again and again. */
const MAX_LOAD_DELAY_MS = 15_000;
/** Save even without changes, so that the snapshot's age shows how long the node was down. */
const MAX_GAP_MS = 300_000;
const BACKOFF_MS = { first: 5000, max: 10_000 };

export interface SnapshotWriterOptions extends Pick<Services, "files" | "log" | "clock" | "random"> {
  readonly path: string;
  readonly state: () => NodeState;
  /** Omitted if the node has no peers that hold its facts. */
  readonly tail?: Pick<SnapshotTail, "extend" | "restart">;
  readonly load?: { readonly isActive: boolean };
  /** Records failed saves. */
  readonly retries: Retries;
}

const SAVE_OPERATION = "save the cluster snapshot";

/**
 * Loads the previous run's state. Returns undefined if the snapshot is missing or corrupt; corruption is logged, and
 * the node resyncs from its peers. Throws a NetError `unsupported` for a newer format, to avoid overwriting it.
 */
export function loadPreviousState(files: Files, path: string, log: Log): NodeState | undefined {
  try {
    const state = loadSnapshot(files, path);
    return state && replayTail(files, path, state);
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "unsupported") throw error;
    log.error("last view of the cluster not used", { problem: messageOf(error) });
    return undefined;
  }
}

/** Saves the cluster state to disk for the next run. */
export class SnapshotWriter {
  readonly #options: SnapshotWriterOptions;
  readonly #controller: Controller;
  #cancelSave: Cancel | undefined;
  #saveAt = 0;
  /** Duration of the last save, excluding pauses. */
  #workedMs = 0;
  #savedFacts = 0;
  readonly #stopping = new AbortController();

  constructor(options: SnapshotWriterOptions) {
    const { clock, random, retries } = options;
    this.#options = options;
    this.#controller = startController(clock, {
      name: "snapshot",
      run: () => this.#save(),
      pace: MAX_GAP_MS,
      minGapMs: MIN_GAP_MS,
      backoff: BACKOFF_MS,
      random,
      finding: { retries, operation: SAVE_OPERATION },
    });
  }

  /** Schedules a save after a change. */
  scheduleSave(): void {
    const { clock, tail } = this.#options;
    const isCovered = tail?.extend() === true;
    const now = clock.monotonic();
    const maxPauseMs = Math.max(MAX_PAUSE_MS, MAX_PAUSE_PER_FACT_MS * this.#savedFacts);
    const pauseMs = Math.max(
      Math.min(maxPauseMs, SAVE_DELAY_FACTOR * this.#workedMs),
      isCovered ? Math.min(COVERED_PAUSE.maxMs, COVERED_PAUSE.perFactMs * this.#savedFacts) : 0,
    );
    if (this.#cancelSave !== undefined && (isCovered || this.#saveAt <= now + pauseMs)) return;
    this.#cancelSave?.();
    this.#saveAt = now + pauseMs;
    this.#saveAfter(pauseMs, now + MAX_LOAD_DELAY_MS);
  }

  #saveAfter(pauseMs: number, deadline: number): void {
    const { clock, load } = this.#options;
    this.#cancelSave = clock.schedule(pauseMs, () => {
      this.#cancelSave = undefined;
      if (load?.isActive === true && clock.monotonic() < deadline) this.#saveAfter(MIN_GAP_MS, deadline);
      else this.#controller.request();
    });
  }

  /** Stops the loop and writes a final snapshot. */
  async stop(): Promise<void> {
    const { files, path, state, tail, log } = this.#options;
    this.#cancelSave?.();
    this.#stopping.abort();
    await this.#controller.stop();
    try {
      const saved = state();
      await saveSnapshot(files, path, saved);
      tail?.restart(saved);
    } catch (error) {
      log.warn("last view of the cluster not saved", { problem: messageOf(error) });
    }
  }

  /** Saves the state as of the start of the call, yielding to the event loop after each step. */
  async #save(): Promise<void> {
    const { files, path, state, tail, clock } = this.#options;
    const { signal } = this.#stopping;
    let startedAt = clock.monotonic();
    let workedMs = 0;
    const saved = state();
    const steps = saveSnapshotInSteps(files, path, saved);
    for (let step = steps.next(); step.done !== true; step = steps.next()) {
      workedMs += clock.monotonic() - startedAt;
      await (step.value ?? sleep(clock, 0, signal));
      if (signal.aborted) return void steps.return();
      startedAt = clock.monotonic();
    }
    tail?.restart(saved);
    this.#savedFacts = saved.logs.reduce((sum, { entries }) => sum + entries.length, 0);
    this.#workedMs = workedMs + clock.monotonic() - startedAt;
  }
}
