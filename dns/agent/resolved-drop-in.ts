import { chmodSync } from "node:fs";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { isSystemdHost } from "../../agent/host/systemd.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { parseResolvConf } from "../resolv-conf.ts";
import { DEFAULT_RESOLV_CONF, RESOLVED_UPSTREAMS } from "../resolv-conf-file.ts";
import { resetResolved } from "./systemd-resolved.ts";

/** The drop-in is stored in /run, so that it cannot point the host at a stopped DNS server after a power cut. */
const DIRECTORY = "/run/systemd/resolved.conf.d";
const DROP_IN = `${DIRECTORY}/dcos-net.conf`;

/**
 * Adds `servers` to the global DNS servers of systemd-resolved by writing a drop-in configuration file. Containers need
 * this: Docker and Podman copy the global servers into a container's resolv.conf, but they do not copy the servers that
 * the agent registers on its DNS interface for the cluster's domains. Throws a NetError `conflict` if systemd-resolved
 * still lists another server first, because containers would query that server.
 */
export async function applyDropIn(files: Files, servers: readonly Ip[]): Promise<void> {
  const read = (path: string): string => new TextDecoder().decode(files.read(path));
  const addresses = servers.map(formatIp);
  const text = `# Written by dcos-net for the dns_resolv_conf setting.\n[Resolve]\nDNS=${addresses.join(" ")}\n`;
  if (read(DROP_IN) !== text) {
    files.makeDirectory(DIRECTORY);
    // systemd-resolved does not run as root, so the directory must be readable by all users.
    chmodSync(DIRECTORY, 0o755);
    files.replace(DROP_IN, text, 0o644);
    await resetResolved(DEFAULT_RESOLV_CONF).catch((error: unknown) => {
      // Remove the file so that the next call retries the restart. That call would skip it if the file were current.
      files.remove(DROP_IN);
      throw error;
    });
  }
  const [first] = parseResolvConf(read(RESOLVED_UPSTREAMS)).servers;
  if (first === undefined || addresses.includes(first)) return;
  throw new NetError("conflict", {
    tried: "make this node the default DNS server of containers",
    reason: `containers copy their DNS servers from ${RESOLVED_UPSTREAMS}, where ${first} takes precedence over this node`,
    remedy: "set dns_resolved to off, so that the agent replaces resolv.conf",
  });
}

/**
 * Returns the drop-in file as a managed resource, if the file exists. Returns an empty list if this process is not in
 * systemd's network namespace, as in a lab, because the file then belongs to the host's own agent.
 */
export function dropInResources(files: Files): ManagedResource[] {
  if (files.read(DROP_IN) === undefined || !isSystemdHost()) return [];
  const remove = async (): Promise<void> => {
    if (files.remove(DROP_IN)) await resetResolved(DEFAULT_RESOLV_CONF);
  };
  return [{ what: DROP_IN, remove }];
}

export async function removeDropIn(files: Files): Promise<void> {
  for (const { remove } of dropInResources(files)) await remove();
}
