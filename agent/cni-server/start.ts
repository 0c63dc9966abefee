import { dirname } from "node:path";
import { SERVER_NAME } from "../../cni/names.ts";
import { RELAY_SOCKET } from "../../cni/relay/wire.ts";
import { builtInRelay } from "../../host/cni-install.ts";
import type { Config } from "../../host/config.ts";
import { executable } from "../../host/self.ts";
import { type Cancel, systemClock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Retries } from "../../lib/retries.ts";

const RESTART_MS = 1000;
/** Time that the server has to exit before it is killed. The relays complete any interrupted calls. */
const STOP_TIMEOUT_MS = 3000;
/** Limits concurrent link deletions, each of which blocks a thread. Threads are created on demand. */
const THREADS = "32";

/** Requires the default run directory, because relays cannot find a server elsewhere, for example in a lab. */
export function isCniServerEnabled({ cni_server, run_dir }: Pick<Config, "cni_server" | "run_dir">): boolean {
  return cni_server === "on" && run_dir === dirname(RELAY_SOCKET) && builtInRelay() !== undefined;
}

/** Supervises the CNI server process (main.ts). */
export class CniServer {
  readonly #retries: Retries;
  readonly #log: Log;
  #child: Bun.Subprocess<"pipe", "pipe", "inherit"> | undefined;
  #cancelRestart: Cancel | undefined;
  #isStopped = false;

  constructor(retries: Retries, log: Log) {
    this.#retries = retries;
    this.#log = log;
    this.#startWithRetry();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelRestart?.();
    const cancel = systemClock.schedule(STOP_TIMEOUT_MS, () => this.#child?.kill("SIGKILL"));
    await this.#child?.stdin.end();
    await this.#child?.exited;
    cancel();
  }

  #startWithRetry(): void {
    void this.#retries.attempt("start the CNI server", () => this.#start());
  }

  async #start(): Promise<void> {
    const child = Bun.spawn([executable()], {
      argv0: SERVER_NAME,
      cwd: "/",
      env: { UV_THREADPOOL_SIZE: THREADS },
      stdio: ["pipe", "pipe", "inherit"],
      // Ctrl-C must reach only the agent, which then stops the server gracefully.
      detached: true,
    });
    this.#child = child;
    const { value } = await child.stdout.getReader().read();
    const firstLine = new TextDecoder().decode(value).trim();
    if (firstLine !== "ready") throw new Error(firstLine || `the CNI server exited with status ${await child.exited}`);
    this.#log.info("CNI server listens", { socket: RELAY_SOCKET, pid: child.pid });
    void child.exited.then((status) => {
      if (this.#isStopped) return;
      this.#log.warn("CNI server ended, and is started again", { status });
      this.#cancelRestart = systemClock.schedule(RESTART_MS, () => this.#startWithRetry());
    });
  }
}
