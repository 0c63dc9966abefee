import type { FeatureContext } from "../../agent/feature.ts";
import { RELAY_SOCKET } from "../../cni/relay/wire.ts";
import type { Cancel } from "../../lib/clock.ts";
import { startController } from "../../lib/scheduling/controller.ts";
import { WATCHFUL_REST_MS } from "../../lib/scheduling/rest.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";
import type { CniServerReport, CniServerStatus } from "./rules.ts";

const START_OPERATION = "start the CNI server";
const START_TIMEOUT_MS = 30_000;
const RESTART_MS = 1000;
const CHECK_INTERVAL_MS = 2000;
/**
 * The number of unanswered status requests after which the server is replaced. The supervisor counts requests instead
 * of elapsed time, so that a pause of the agent or the host does not look like a hung server.
 */
const MAX_MISSED_CHECKS = 5;
/**
 * Time that the server has to exit before it is killed. If that interrupts a CNI call, the calling plugin process
 * completes it.
 */
const STOP_TIMEOUT_MS = 3000;
/** How long `status` reports a server restart, or a caller that was declined because of its mount namespace. */
const REPORT_MS = 10 * 60_000;

/** A CNI server process (main.ts). */
export interface ServerProcess {
  readonly pid: number;
  /** Resolves when the server listens, and rejects if it fails to start. */
  readonly ready: Promise<void>;
  readonly exited: Promise<number>;
  requestStatus(): void;
  /** Returns true if a signal has stopped the process. */
  isSuspended(): boolean;
  requestExit(): void;
  kill(): void;
}

export interface SupervisorOptions extends Pick<FeatureContext, "log" | "clock" | "retries"> {
  readonly spawn: (onStatus: (status: CniServerStatus) => void) => ServerProcess;
}

interface Incident {
  readonly detail: string;
  readonly at: number;
}

/** Runs the CNI server and replaces it if it exits or hangs. */
export class CniServerSupervisor {
  readonly #options: SupervisorOptions;
  #server: ServerProcess | undefined;
  #status: CniServerStatus | undefined;
  #cancelTimer: Cancel | undefined;
  #missedChecks = 0;
  #restarts = 0;
  #failure: Incident | undefined;
  #isolatedCaller: Incident | undefined;

  constructor(options: SupervisorOptions) {
    this.#options = options;
    this.#startWithRetry();
  }

  report(): CniServerReport {
    return {
      status: this.#status,
      restarts: this.#restarts,
      recentFailure: this.#describeIfRecent(this.#failure),
      recentIsolatedCaller: this.#describeIfRecent(this.#isolatedCaller),
    };
  }

  async stop(): Promise<void> {
    const server = this.#server;
    this.#detach();
    this.#options.retries.cancel(START_OPERATION);
    if (server === undefined) return;
    server.requestExit();
    await withTimeLimit<unknown>(STOP_TIMEOUT_MS, server.exited, this.#options.clock, async () => server.kill());
  }

  #startWithRetry(): void {
    void this.#options.retries.attempt(START_OPERATION, () => this.#start());
  }

  async #start(): Promise<void> {
    const { spawn, clock, log } = this.#options;
    const server = spawn((status) => this.#server === server && this.#recordStatus(status));
    this.#server = server;
    await withTimeLimit(START_TIMEOUT_MS, server.ready, clock, async () => {
      server.kill();
      throw new Error(`the CNI server did not start within ${START_TIMEOUT_MS / 1000} s`);
    });
    if (this.#server !== server) return;
    log.info("CNI server listens", { socket: RELAY_SOCKET, pid: server.pid });
    this.#missedChecks = 0;
    this.#cancelTimer = startController(clock, {
      name: "liveness",
      pace: [CHECK_INTERVAL_MS, WATCHFUL_REST_MS],
      // One request is always pending after a check.
      isUnsettled: () => this.#missedChecks > 1,
      run: () => this.#check(server),
    }).cancel;
    void server.exited.then((status) => this.#replace(server, `the process exited with status ${status}`, status));
  }

  #check(server: ServerProcess): void {
    if (server.isSuspended()) this.#replace(server, "a signal stopped the process");
    else if (this.#missedChecks++ < MAX_MISSED_CHECKS) server.requestStatus();
    else this.#replace(server, `the process did not respond for ${(MAX_MISSED_CHECKS * CHECK_INTERVAL_MS) / 1000} s`);
  }

  #recordStatus(status: CniServerStatus): void {
    const { clock, log } = this.#options;
    const { calls, isolatedCaller: cgroup } = status;
    if (cgroup !== undefined && calls.other_mount_namespace !== this.#status?.calls.other_mount_namespace) {
      const isReported = this.#describeIfRecent(this.#isolatedCaller) !== undefined;
      if (!isReported) log.info("CNI server declined a caller in another mount namespace", { cgroup });
      this.#isolatedCaller = { detail: cgroup, at: clock.monotonic() };
    }
    // A new server has seen no caller yet, which does not show that the runtime was corrected.
    if (cgroup === undefined && calls.other_mount_namespace > 0) this.#isolatedCaller = undefined;
    this.#status = status;
    this.#missedChecks = 0;
  }

  /**
   * Kills the server and schedules a restart. Does not wait for the old process, which may be blocked in the kernel.
   */
  #replace(server: ServerProcess, problem: string, status?: number): void {
    if (this.#server !== server) return;
    const { clock, log } = this.#options;
    this.#detach();
    server.kill();
    this.#restarts += 1;
    this.#failure = { detail: problem, at: clock.monotonic() };
    log.warn("CNI server ended, and is started again", { status, problem });
    this.#cancelTimer = clock.schedule(RESTART_MS, () => this.#startWithRetry());
  }

  #detach(): void {
    this.#cancelTimer?.();
    this.#server = undefined;
    this.#status = undefined;
  }

  #describeIfRecent(incident: Incident | undefined): string | undefined {
    return incident && this.#options.clock.monotonic() - incident.at < REPORT_MS ? incident.detail : undefined;
  }
}
