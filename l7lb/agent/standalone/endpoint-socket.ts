import { chmodSync, chownSync, rmSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { messageOf, NetError } from "../../../lib/error.ts";
import { type HttpHandler, serveHttp } from "../../../lib/listeners/http-server.ts";
import { readText } from "../../../lib/storage/text-file.ts";
import { findWorkerUser } from "../haproxy.ts";
import type { Notice } from "./notice.ts";

/**
 * Serves HTTP on a Unix socket that only HAProxy's workers and root can use. Returns a function that stops the server.
 * The caller must hold the pool's lock, because an existing socket file is replaced.
 */
export async function listenForWorkers(path: string, handler: HttpHandler): Promise<() => void> {
  rmSync(path, { force: true });
  const server = serveHttp("api", { path }, handler);
  const stop = (): void => {
    server.stop();
    rmSync(path, { force: true });
  };
  try {
    await server.listening;
    chmodSync(path, 0o600);
    chownSync(path, findWorkerUid() ?? 0, 0);
    return stop;
  } catch (cause) {
    stop();
    throw new NetError("io", { tried: `listen on ${path}`, reason: messageOf(cause), cause });
  }
}

/** Returns a notice if a parent directory prevents the workers from reaching the socket. */
export function checkWorkerAccess(path: string): Notice[] {
  const uid = findWorkerUid();
  if (uid === undefined) return [];
  for (let directory = dirname(path); directory !== dirname(directory); directory = dirname(directory)) {
    const { mode, uid: owner } = statSync(directory);
    if (owner === uid || (mode & 0o001) !== 0) continue;
    const problem = `HAProxy's workers cannot enter ${directory}, so most endpoints of the statistics port return 503`;
    return [{ name: "run_dir", problem, remedy: `run \`chmod o+x ${directory}\`` }];
  }
  return [];
}

function findWorkerUid(): number | undefined {
  const user = findWorkerUser();
  const fields = readText("/etc/passwd")
    ?.split("\n")
    .find((line) => line.startsWith(`${user}:`))
    ?.split(":");
  return user === undefined || fields === undefined ? undefined : Number(fields[2]);
}
