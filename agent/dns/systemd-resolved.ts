import { existsSync, lstatSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { DEFAULT_RESOLV_CONF } from "../../dns/resolv-conf-file.ts";
import { NetError } from "../../lib/error.ts";

const UNIT = "systemd-resolved.service";
const RUNTIME_DIRECTORIES = ["/run/systemd/system", "/run/systemd/resolve"];
/** Limits the wait for systemctl. A queued restart still completes afterwards. */
const TIMEOUT_MS = 10_000;

/**
 * Restarts systemd-resolved if it is running and reads `path`. It adopts the servers in a foreign resolv.conf and keeps
 * them after its own symlink returns. Older versions cannot reload. Throws a NetError `io`.
 */
export function resetResolved(path: string): void {
  if (!RUNTIME_DIRECTORIES.every(existsSync) || !isHostResolvConf(path) || !systemctl("is-active").success) return;
  // The job mode prevents the restart from replacing a pending stop job.
  const { success, stderr } = systemctl("try-restart", "--job-mode=fail");
  if (success) return;
  throw new NetError("io", {
    tried: `restart ${UNIT} after restoring ${path}`,
    said: stderr.toString().trim() || `systemctl did not finish within ${TIMEOUT_MS / 1000} s`,
    remedy: `run \`systemctl restart ${UNIT}\``,
  });
}

/** Returns false for a private copy of the file, as in a container or under `ip netns exec`. */
function isHostResolvConf(path: string): boolean {
  if (resolve(path) !== DEFAULT_RESOLV_CONF) return false;
  // The file may be missing on both sides, so compare its directory too.
  return [dirname(path), path].every((entry) => readInode(entry) === readInode(`/proc/1/root${entry}`));
}

/** Returns the device and inode numbers, or undefined if the path is missing or inaccessible. */
function readInode(path: string): string | undefined {
  if (!existsSync(path)) return undefined;
  const { dev, ino } = lstatSync(path, { bigint: true });
  return `${dev}:${ino}`;
}

function systemctl(...args: string[]): Bun.SyncSubprocess<"pipe", "pipe"> {
  return Bun.spawnSync(["systemctl", ...args, UNIT], { timeout: TIMEOUT_MS, killSignal: "SIGKILL" });
}
