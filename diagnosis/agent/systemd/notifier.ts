import type { RunningFeature } from "../../../agent/feature.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/error.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { ProblemRegistry } from "../../../lib/scheduling/problems.ts";
import type { Services } from "../../../lib/services.ts";

const POLL_INTERVAL_MS = 100;
/**
 * Maximum wait for the initial sync. The wait is limited because the agent's unit delays Docker and the rest of the
 * boot.
 */
const SYNC_TIMEOUT_MS = 30_000;
/**
 * Maximum wait, after the initial sync, for the node to start serving. The agent then reports readiness anyway, because
 * a restart would not fix the remaining problems.
 */
const SERVING_TIMEOUT_MS = 10_000;
const PINGS_PER_WATCHDOG_TIMEOUT = 6;

export interface NotifierOptions extends Pick<Services, "log" | "clock"> {
  /** The unit's `WatchdogSec`, or 0 if the watchdog is disabled. */
  readonly watchdogMs: number;
  /** Sends an sd_notify(3) message. Throws if systemd's queue is full. */
  readonly send: (message: string) => void;
  /** Returns true once the initial sync with the cluster is complete. */
  readonly isSynced: () => boolean;
  /** Returns true once the overlay is configured and cluster names resolve. */
  readonly isServing: () => boolean;
}

/** Notifies systemd when the agent is ready, and sends watchdog notifications for as long as the event loop runs. */
export class SystemdNotifier implements RunningFeature {
  readonly #options: NotifierOptions;
  #stopPolling: Cancel | undefined;
  #stopPinging: Cancel | undefined;
  readonly #lastProblem = new ProblemRegistry();

  constructor(options: NotifierOptions) {
    this.#options = options;
  }

  ready(): void {
    const { clock, log, watchdogMs, isSynced, isServing } = this.#options;
    if (watchdogMs > 0)
      this.#stopPinging = startTimer(clock, "watchdog", watchdogMs / PINGS_PER_WATCHDOG_TIMEOUT, () =>
        this.#send("WATCHDOG=1"),
      );
    this.#send("STATUS=Synchronizing with the cluster");
    const syncDeadline = clock.monotonic() + SYNC_TIMEOUT_MS;
    let servingDeadline: number | undefined;
    this.#stopPolling = startTimer(clock, "readiness", POLL_INTERVAL_MS, () => {
      const now = clock.monotonic();
      if (!isSynced() && now < syncDeadline) return;
      servingDeadline ??= now + SERVING_TIMEOUT_MS;
      const isComplete = isServing();
      if (!isComplete && now < servingDeadline) return;
      if (!this.#send("READY=1\nSTATUS=")) return;
      this.#stopPolling?.();
      if (isComplete) log.info("agent ready");
      else log.warn("agent started with problems", { remedy: "run `dcos-net status`" });
    });
  }

  stop(): void {
    this.#stopPolling?.();
    this.#stopPinging?.();
  }

  /** Returns false if the message was not sent. */
  #send(message: string): boolean {
    try {
      this.#options.send(message);
      return true;
    } catch (error) {
      const problem = messageOf(error);
      if (this.#lastProblem.note(problem)) this.#options.log.warn("systemd notification failed", { problem });
      return false;
    }
  }
}
