import type { Host } from "../../../agent/cleanup/host.ts";
import { testLock } from "../../../agent/run-dir.ts";
import type { FileLock } from "../../../lib/storage/files.ts";

// The standalone command `dcos-net l7 marathon-lb` can use the same directories as an agent. The command locks its
// pool, so that the agent does not stop the pool's HAProxy as obsolete.

type Directories = Pick<Host, "config" | "files">;

/** How long to wait for the lock. An agent takes the lock briefly to test whether the pool is standalone. */
const LOCK_WAIT_MS = 2000;

/** Throws a NetError `busy` if another standalone load balancer serves the pool. */
export function lockStandalone(host: Directories, pool: string): FileLock {
  host.files.makeDirectory(host.config.run_dir);
  return host.files.lock(lockPath(host, pool), LOCK_WAIT_MS);
}

export function isStandalone(host: Directories, pool: string): boolean {
  // An error must not count as `false`, which would stop a running load balancer.
  return testLock(host.files, lockPath(host, pool));
}

function lockPath({ config }: Directories, pool: string): string {
  return `${config.run_dir}/marathon-lb-${pool}.lock`;
}
