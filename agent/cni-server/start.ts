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
/** After so long a server that was told to end is killed, milliseconds; relays finish its calls. */
const END_MS = 3000;
/** So many deleted links can wait for the kernel at once, each in a thread, which is made when it is first needed. */
const THREADS = "32";

/** False, too, where no relay would find it: the agents of a lab have run directories of their own. */
export function wantsCniServer({ cni_server, run_dir }: Pick<Config, "cni_server" | "run_dir">): boolean {
  return cni_server === "on" && run_dir === dirname(RELAY_SOCKET) && builtInRelay() !== undefined;
}

/** Keeps the process running that serves CNI calls (main.ts). */
export class CniServer {
  readonly #retries: Retries;
  readonly #log: Log;
  #child: Bun.Subprocess<"pipe", "pipe", "inherit"> | undefined;
  #restart: Cancel | undefined;
  #isStopped = false;

  constructor(retries: Retries, log: Log) {
    this.#retries = retries;
    this.#log = log;
    this.#keep();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#restart?.();
    const cancel = systemClock.schedule(END_MS, () => this.#child?.kill("SIGKILL"));
    await this.#child?.stdin.end();
    await this.#child?.exited;
    cancel();
  }

  #keep(): void {
    void this.#retries.attempt("start the CNI server", () => this.#start());
  }

  async #start(): Promise<void> {
    const child = Bun.spawn([executable()], {
      argv0: SERVER_NAME,
      cwd: "/",
      env: { UV_THREADPOOL_SIZE: THREADS },
      stdio: ["pipe", "pipe", "inherit"],
      // Ctrl-C is for the agent, which ends this one in order.
      detached: true,
    });
    this.#child = child;
    const { value } = await child.stdout.getReader().read();
    const said = new TextDecoder().decode(value).trim();
    if (said !== "ready") throw new Error(said || `it ended with status ${await child.exited}`);
    this.#log.info("CNI server listens", { socket: RELAY_SOCKET, pid: child.pid });
    void child.exited.then((status) => {
      if (this.#isStopped) return;
      this.#log.warn("CNI server ended, and is started again", { status });
      this.#restart = systemClock.schedule(RESTART_MS, () => this.#keep());
    });
  }
}
