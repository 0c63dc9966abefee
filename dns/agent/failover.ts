import { existsSync } from "node:fs";
import type { Host } from "../../agent/cleanup/host.ts";
import { type Config, environmentVariable } from "../../agent/config/config.ts";
import { executable } from "../../agent/host/self.ts";
import { findAgent } from "../../agent/run-dir.ts";
import { formatIp, type Ip, tryParseIp } from "../../lib/address.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { FileLock } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { DEVICE_ALIAS } from "../device.ts";
import { renderResolvConf } from "../resolv-conf.ts";
import { backupPathIn, ResolvConfFile } from "../resolv-conf-file.ts";
import { openResolvConfHistory, restoreResolvConf } from "./resolv-conf.ts";
import { removeDropIn } from "./resolved-drop-in.ts";
import { unregisterLink } from "./resolved-link.ts";
import { findStandby } from "./standby.ts";
import { hasResolved } from "./systemd-resolved.ts";

/**
 * Shows that this process answers the host's DNS queries. While a claim is held, no failover takes place. A failover
 * points the host at other name servers, so that external names resolve while the DNS server is down.
 */
export interface ResolverClaim {
  release(): Promise<void>;
}

/**
 * Claims the host's resolver, and starts a guard process that runs the failover if this process is killed. Returns
 * undefined while a failover is in progress.
 */
export function claimResolver(host: Host): ResolverClaim | undefined {
  const lock = tryLock(host);
  if (lock === undefined) return undefined;
  try {
    // The guard blocks on its standard input, a pipe that closes when this process dies. The guard is a shell because a
    // shell needs far less memory than a second Bun process.
    const guard = Bun.spawn(["/bin/sh", "-c", 'read -r _; exec "$0" dns failover', executable()], {
      cwd: "/",
      env: failoverEnvironment(host.config),
      stdio: ["pipe", "inherit", "inherit"],
      detached: true,
    });
    return {
      async release() {
        guard.kill("SIGKILL");
        await guard.exited;
        lock.release();
      },
    };
  } catch (error) {
    lock.release();
    throw error;
  }
}

/**
 * Records the servers that a failover writes to resolv.conf. If the list is empty, a failover restores the original
 * resolv.conf instead.
 */
export function saveFallbackServers({ config, files }: Host, servers: readonly Ip[]): void {
  const path = fallbackPath(config);
  const text = servers.map(formatIp).join("\n");
  if (new TextDecoder().decode(files.read(path)) !== text) files.replace(path, text, 0o644);
}

/** Returns the environment with which a child process can log and fail over without the configuration file. */
export function failoverEnvironment(config: Config): Record<string, string | undefined> {
  const settings = ["log_level", "state_dir", "run_dir", "dns_resolv_conf"] as const;
  return {
    PATH: "/usr/sbin:/usr/bin:/sbin:/bin",
    JOURNAL_STREAM: process.env["JOURNAL_STREAM"],
    ...Object.fromEntries(settings.map((key) => [environmentVariable(key), config[key]])),
  };
}

/**
 * Undoes the effect of `dns_resolv_conf`, unless an agent or a standby responder answers queries. The next agent
 * applies the setting again. If the failover fails, logs the error and returns false.
 */
export async function failOver(host: Host, log: Log): Promise<boolean> {
  const { config, files } = host;
  let lock: FileLock | undefined;
  try {
    // Include the configured path, because older releases did not record their path in the history.
    const paths = [config.dns_resolv_conf, ...openResolvConfHistory(config, files).previous()].filter(Boolean);
    if (paths.length === 0 || !existsSync(config.state_dir) || findStandby(files, config.run_dir)) return true;
    lock = tryLock(host);
    if (lock === undefined) return true;
    for (const path of new Set(paths)) {
      if (await failOverFile(host, path)) log.warn("resolv.conf bypasses the stopped DNS server", { path });
    }
    // Leave systemd-resolved alone if another agent is running. An agent without dns_resolv_conf holds no claim, but it
    // has already registered its zones with systemd-resolved.
    if ((findAgent(files, config.run_dir) ?? process.pid) !== process.pid) return true;
    // Unregister the DNS interface, because systemd-resolved may route external names to it: the domains in dns_search
    // and dns_forward_zones.
    const link = hasResolved() ? host.kernel.links().find(({ alias }) => alias === DEVICE_ALIAS) : undefined;
    if (link !== undefined) await unregisterLink(link.index);
    await removeDropIn(files);
    return true;
  } catch (error) {
    log.error("DNS failover failed", { problem: messageOf(error) });
    return false;
  } finally {
    lock?.release();
  }
}

/** Returns true if the file changed. */
async function failOverFile({ config, files }: Host, path: string): Promise<boolean> {
  const paths = { path, backup: backupPathIn(config.state_dir) };
  const file = new ResolvConfFile(paths);
  if (!file.isManaged()) return false;
  const lines = new TextDecoder().decode(files.read(fallbackPath(config))).split("\n");
  const servers = lines.flatMap((line) => tryParseIp(line) ?? []);
  if (servers.length === 0) return await restoreResolvConf(paths);
  return file.apply(renderResolvConf({ servers, search: [], before: file.before() }));
}

function tryLock({ config, files }: Host): FileLock | undefined {
  try {
    return files.lock(`${config.state_dir}/resolv.conf.lock`, 0);
  } catch (error) {
    if (error instanceof NetError && error.code === "busy") return undefined;
    throw error;
  }
}

function fallbackPath({ state_dir: stateDir }: Config): string {
  return `${stateDir}/resolv.conf.fallback`;
}
