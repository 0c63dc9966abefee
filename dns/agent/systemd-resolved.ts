import { existsSync, lstatSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { runProgram, TIMEOUT_STATUS } from "../../agent/host/run-program.ts";
import { childEnvironment, isSystemdHost } from "../../agent/host/systemd.ts";
import { SYSTEM_BUS } from "../../lib/clients/dbus.ts";
import { NetError } from "../../lib/error.ts";
import { DEFAULT_RESOLV_CONF } from "../resolv-conf-file.ts";

const UNIT = "systemd-resolved.service";
const RUNTIME_DIRECTORIES = ["/run/systemd/system", "/run/systemd/resolve"];
/** Limits the wait for systemctl. A queued restart still completes afterwards. */
const TIMEOUT_MS = 10_000;

/** Returns true if systemd-resolved has run since boot and can be configured for this network namespace. */
export function hasResolved(): boolean {
  return RUNTIME_DIRECTORIES.every(existsSync) && existsSync(SYSTEM_BUS) && isSystemdHost();
}

/**
 * Restarts systemd-resolved, provided that the service is running and `path` is the host's resolv.conf. While dcos-net
 * manages that file, systemd-resolved adopts the servers in it, and keeps using them even after the original symlink is
 * restored. A restart is used because older versions cannot reload. Throws a NetError `io` if the restart fails.
 */
export async function resetResolved(path: string): Promise<void> {
  if (!RUNTIME_DIRECTORIES.every(existsSync) || !isHostResolvConf(path)) return;
  const { status: activeStatus } = await systemctl("is-active");
  // If the query timed out, the unit may be active, so continue with the restart.
  if (activeStatus !== 0 && activeStatus !== TIMEOUT_STATUS) return;
  // Clear the start rate limit. Repeated agent crashes could otherwise leave systemd-resolved stopped.
  await systemctl("reset-failed");
  // The job mode prevents the restart from replacing a pending stop job.
  const { status, stderr } = await systemctl("try-restart", "--job-mode=fail");
  if (status === 0) return;
  throw new NetError("io", {
    tried: `restart ${UNIT}`,
    reason: stderr.trim(),
    remedy: `run \`systemctl restart ${UNIT}\``,
  });
}

/**
 * Returns true if `path` is the same /etc/resolv.conf that the init process sees. A container or a process under `ip
 * netns exec` has a private copy, for which the result is false.
 */
export function isHostResolvConf(path: string): boolean {
  if (resolve(path) !== DEFAULT_RESOLV_CONF) return false;
  // Compare the directory too, because two missing files would compare as equal.
  return [dirname(path), path].every((entry) => readInode(entry) === readInode(`/proc/1/root${entry}`));
}

/** Returns the device and inode numbers, or undefined if the path is missing or inaccessible. */
function readInode(path: string): string | undefined {
  if (!existsSync(path)) return undefined;
  const { dev, ino } = lstatSync(path, { bigint: true });
  return `${dev}:${ino}`;
}

function systemctl(...args: string[]): ReturnType<typeof runProgram> {
  return runProgram(["systemctl", ...args, UNIT], { env: childEnvironment(), timeoutMs: TIMEOUT_MS });
}
