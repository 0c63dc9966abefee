import type { Cancel } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import { sleep } from "../lib/scheduling/poll.ts";
import type { Services } from "../lib/services.ts";
import { type Config, readConfig, renderConfigFile } from "./config.ts";
import type { Control } from "./control.ts";
import type { HaproxyEnvironment } from "./environment.ts";
import type { ProbeListener } from "./listeners.ts";
import { type Maps, writeMaps } from "./routes.ts";
import type { Layout } from "./slots.ts";

/** A reload fails if the new worker has not taken over within this time. */
const RELOAD_TIMEOUT_MS = 30_000;
const WORKER_POLL_MS = 20;
/** Slightly more than `max-spread-checks`. */
const FIRST_CHECK_MS = 120;
export const MAX_CONFIG_BYTES = 256 << 20;

/** The host operations that a load balancer needs. */
export interface PoolHost {
  /** Returns HAProxy's errors for a configuration file, or undefined if the file is valid. */
  readonly check: (file: string) => Promise<string | undefined>;
  readonly start: () => Promise<void>;
  /** Stops the pool's HAProxy if it is running. */
  readonly stop: () => Promise<void>;
  /** Returns true if the master process exists, even if it does not respond. */
  readonly isRunning: () => Promise<boolean>;
  /** Returns true while systemd is stopping or restarting HAProxy. */
  readonly isRestarting: () => Promise<boolean>;
  /**
   * Calls `onEnd` once when the master process exits or reloads. The master exits if a worker crashes. `wasRunning` is
   * false if the master could not be watched.
   */
  readonly watch: (onEnd: (wasRunning: boolean) => void) => Cancel;
  /** Returns true if the pool's HAProxy was started from an executable that is no longer configured. */
  readonly runsOtherProgram: () => boolean;
  readonly probe: ProbeListener;
}

export interface ProcessOptions extends Pick<Services, "files" | "clock"> {
  readonly name: string;
  readonly environment: HaproxyEnvironment;
  readonly control: Control;
  readonly host: PoolHost;
}

/** The files that a new worker loads. */
export interface WorkerFiles {
  readonly maps: Partial<Maps>;
  readonly config: Config;
  readonly layout: Layout;
}

/** Manages the processes and the installed files of one pool's HAProxy. */
export class HaproxyProcess {
  readonly #options: ProcessOptions;

  constructor(options: ProcessOptions) {
    this.#options = options;
  }

  /** Returns the installed configuration file, if there is one. */
  readText(): string | undefined {
    const { files, environment } = this.#options;
    const bytes = files.read(environment.config, MAX_CONFIG_BYTES);
    return bytes && new TextDecoder().decode(bytes);
  }

  /** Returns the installed configuration. Returns undefined if it is missing or was edited. */
  readInstalled(): Config | undefined {
    return readConfig(this.readText() ?? "");
  }

  install({ config, layout, maps }: WorkerFiles): void {
    const { files, environment } = this.#options;
    writeMaps(files, environment, maps);
    files.replace(environment.config, renderConfigFile(config, layout), 0o600);
  }

  /** Starts HAProxy and returns the worker's PID. */
  async start(next: WorkerFiles): Promise<number> {
    this.install(next);
    await this.#options.host.start();
    return this.#waitForWorker(next, undefined, Number.POSITIVE_INFINITY);
  }

  /** Replaces the worker `pid` with one that inherits its listening sockets. Returns the new worker's PID. */
  async reload(next: WorkerFiles, pid: number): Promise<number> {
    const { control } = this.#options;
    const { failedReloads } = await control.processes();
    this.install(next);
    await control.reload();
    return this.#waitForWorker(next, pid, failedReloads);
  }

  async #waitForWorker(
    { config: { structure }, layout }: WorkerFiles,
    oldPid: number | undefined,
    failedBefore: number,
  ): Promise<number> {
    const { control, clock, name } = this.#options;
    const deadline = clock.monotonic() + RELOAD_TIMEOUT_MS;
    for (;;) {
      const worker = await control.identify().catch(() => undefined);
      const processes = await control.processes().catch(() => undefined);
      const isCurrent = processes?.workers.some(({ pid, reloads }) => pid === worker?.pid && reloads === 0) === true;
      if (isCurrent && worker?.structure === structure && worker.pid !== oldPid) {
        // Let the first checks finish, so that healthy held servers can be admitted without waiting for another check.
        if ([...layout.values()].some((slots) => slots.some((slot) => slot?.isHeld)))
          await sleep(clock, FIRST_CHECK_MS);
        return worker.pid;
      }
      const hasFailed = (processes?.failedReloads ?? 0) > failedBefore;
      if (hasFailed || clock.monotonic() > deadline) {
        throw new NetError(hasFailed ? "unavailable" : "timeout", {
          tried: `load the HAProxy configuration for pool ${name}`,
          reason: hasFailed
            ? "the new worker did not start"
            : `no worker loaded it within ${RELOAD_TIMEOUT_MS / 1000} s`,
          remedy: "check the HAProxy log with `journalctl -t haproxy`",
        });
      }
      await sleep(clock, WORKER_POLL_MS);
    }
  }
}
