import { existsSync } from "node:fs";
import type { Host } from "../../agent/cleanup/host.ts";
import { findAgent } from "../../agent/run-dir.ts";
import { formatIp, type Ip, tryParseIp } from "../../lib/address.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import type { FileLock } from "../../lib/storage/files.ts";
import { DEVICE_ALIAS } from "../device.ts";
import type { FailoverSettings } from "../process/tables.ts";
import { renderResolvConf } from "../resolv-conf.ts";
import { backupPathIn, ResolvConfFile } from "../resolv-conf-file.ts";
import { isDnsInService } from "./process/registration.ts";
import { openResolvConfHistory, restoreResolvConf } from "./resolv-conf.ts";
import { removeDropIn } from "./resolved-drop-in.ts";
import { unregisterLink } from "./resolved-link.ts";
import { hasResolved } from "./systemd-resolved.ts";

// A failover points the host at other name servers, so that external names resolve after a boot or an orderly stop.
// A crash causes no failover: those servers would see the cluster's names, and deny them, which clients treat as final.

export interface FailoverHost extends Pick<Host, "kernel" | "files"> {
  readonly config: FailoverSettings;
}

export function selectFailoverSettings({ state_dir, run_dir, dns_resolv_conf }: FailoverSettings): FailoverSettings {
  return { state_dir, run_dir, dns_resolv_conf };
}

/** Excludes a failover until the lock is released. Returns undefined while another process holds the lock. */
export function lockResolver({ config, files }: FailoverHost): FileLock | undefined {
  try {
    return files.lock(`${config.state_dir}/resolv.conf.lock`, 0);
  } catch (error) {
    if (error instanceof NetError && error.code === "busy") return undefined;
    throw error;
  }
}

/**
 * Records the servers that a failover writes to resolv.conf. If the list is empty, a failover restores the original
 * resolv.conf instead.
 */
export function saveFallbackServers({ config, files }: FailoverHost, servers: readonly Ip[]): void {
  const path = fallbackPath(config);
  const text = servers.map(formatIp).join("\n");
  if (new TextDecoder().decode(files.read(path)) !== text) files.replace(path, text, 0o644);
}

/**
 * Undoes the effect of `dns_resolv_conf`, unless a DNS process runs or has crashed. The agent applies the setting again
 * once one answers. If the failover fails, logs the error and returns false.
 */
export async function failOver(host: FailoverHost, log: Log): Promise<boolean> {
  const { config, files } = host;
  let lock: FileLock | undefined;
  try {
    // Include the configured path, which is absent from some saved histories.
    const paths = [config.dns_resolv_conf, ...openResolvConfHistory(config, files).previous()].filter(Boolean);
    if (paths.length === 0 || !existsSync(config.state_dir) || isDnsInService(files, config.run_dir)) return true;
    lock = lockResolver(host);
    if (lock === undefined) return true;
    for (const path of new Set(paths)) {
      if (await failOverFile(host, path)) log.warn("resolv.conf bypasses the stopped DNS server", { path });
    }
    // A running agent maintains its own registration with systemd-resolved.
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
async function failOverFile({ config, files }: FailoverHost, path: string): Promise<boolean> {
  const paths = { path, backup: backupPathIn(config.state_dir) };
  const file = new ResolvConfFile(paths);
  if (!file.isManaged()) return false;
  const lines = new TextDecoder().decode(files.read(fallbackPath(config))).split("\n");
  const servers = lines.flatMap((line) => tryParseIp(line) ?? []);
  if (servers.length === 0) return await restoreResolvConf(paths);
  return file.apply(renderResolvConf({ servers, search: [], before: file.before() }));
}

function fallbackPath({ state_dir: stateDir }: FailoverSettings): string {
  return `${stateDir}/resolv.conf.fallback`;
}
