import { chmodSync, realpathSync, renameSync, rmSync, statSync } from "node:fs";
import { messageOf, NetError, tryOr } from "../error.ts";

/** A server that listens on a Unix socket. */
export interface SocketFile<Server> {
  readonly server: Server;
  /** Removes the socket file, unless another process has replaced it. */
  remove(): void;
}

/**
 * Starts a server on a root-only socket at `path`. Replaces an existing socket file atomically, so that the path never
 * disappears. Throws `io` on failure.
 */
export function listenAt<Server extends { stop(closeActive: boolean): unknown }>(
  path: string,
  listen: (unix: string) => Server,
): SocketFile<Server> {
  // The suffix hides the temporary socket from Docker, which discovers plugins by their .sock files.
  const temporary = `${path}.${process.pid}.tmp`;
  // Restrict access from the moment the socket is created.
  const umask = process.umask(0o177);
  let server: Server | undefined;
  try {
    rmSync(temporary, { force: true });
    server = listen(temporary);
    chmodSync(temporary, 0o600);
    renameSync(temporary, path);
  } catch (error) {
    server?.stop(true);
    throw new NetError("io", { tried: `listen on ${path}`, reason: messageOf(error), cause: error });
  } finally {
    process.umask(umask);
  }
  const ownInode = inodeOf(path);
  return {
    server,
    remove() {
      if (ownInode !== undefined && inodeOf(path) === ownInode) rmSync(path, { force: true });
    },
  };
}

/** Follows symbolic links. Returns undefined if the socket file is missing or inaccessible. */
export function resolveSocketFile(path: string): string | undefined {
  return tryOr(() => realpathSync(path), undefined);
}

function inodeOf(path: string): bigint | undefined {
  return tryOr(() => statSync(path, { bigint: true }).ino, undefined);
}
