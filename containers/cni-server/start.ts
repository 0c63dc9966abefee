import { readFileSync } from "node:fs";
import { dirname } from "node:path";
import type { Config } from "../../agent/config/config.ts";
import { executable } from "../../agent/host/self.ts";
import { SERVER_NAME } from "../../cni/names.ts";
import { RELAY_SOCKET } from "../../cni/relay/wire.ts";
import { tryOr } from "../../lib/error.ts";
import { builtInRelay } from "../cni-install.ts";
import type { CniServerStatus } from "./rules.ts";
import type { ServerProcess } from "./supervisor.ts";

/** Limits concurrent link deletions, each of which blocks a thread. Threads are created on demand. */
const THREADS = "32";

/**
 * The CNI server runs only with the default run directory, because relays connect to a fixed socket path. For example,
 * an agent in a lab has a different run directory and starts no CNI server.
 */
export function isCniServerEnabled({ cni_server, run_dir }: Pick<Config, "cni_server" | "run_dir">): boolean {
  return cni_server === "on" && run_dir === dirname(RELAY_SOCKET) && builtInRelay() !== undefined;
}

/** Starts a CNI server process. main.ts describes the protocol on its standard input and output. */
export function spawnCniServer(onStatus: (status: CniServerStatus) => void): ServerProcess {
  const child = Bun.spawn([executable()], {
    argv0: SERVER_NAME,
    cwd: "/",
    env: { UV_THREADPOOL_SIZE: THREADS },
    stdio: ["pipe", "pipe", "inherit"],
    // Ctrl-C must reach only the agent, which then stops the server gracefully.
    detached: true,
  });
  const ready = Promise.withResolvers<void>();
  const readOutput = async (): Promise<void> => {
    let partialLine = "";
    for await (const chunk of child.stdout) {
      const lines = (partialLine + Buffer.from(chunk).toString()).split("\n");
      partialLine = lines.pop() ?? "";
      for (const line of lines) {
        if (line.startsWith("{")) onStatus(JSON.parse(line));
        else if (line === "ready") ready.resolve();
        else ready.reject(new Error(line));
      }
    }
    throw new Error(`the CNI server exited with status ${await child.exited}`);
  };
  readOutput().catch(ready.reject);
  // Ignore write errors. The pipe breaks only if the server has exited, and the `exited` promise reports that.
  const usePipe = (action: () => unknown): void => void Promise.try(action).catch(() => {});
  return {
    pid: child.pid,
    ready: ready.promise,
    exited: child.exited,
    requestStatus: () => usePipe(() => Promise.all([child.stdin.write("\n"), child.stdin.flush()])),
    isSuspended: () => isSuspended(child.pid),
    requestExit: () => usePipe(() => child.stdin.end()),
    kill() {
      child.kill("SIGKILL");
      child.unref();
    },
  };
}

function isSuspended(pid: number): boolean {
  return tryOr(() => /\) T [^)]*$/.test(readFileSync(`/proc/${pid}/stat`, "latin1")), false);
}
