import type { HeldLease, LostLease } from "../ipam/directory.ts";
import { sameHolder } from "../ipam/lease.ts";
import type { Kernel, Link } from "../kernel/kernel.ts";
import { listNetnsPaths, tryOpenNetns } from "../kernel/netns/list.ts";
import { readPeerInterfaces } from "../kernel/netns/peers.ts";
import { formatIp, tryParseIp } from "../lib/address.ts";
import { ignoreErrno } from "../lib/error.ts";
import { type AttachmentRecord, AttachmentRecords, recordKey, usesDataDir } from "./attachment-records.ts";
import { parseAttachmentAlias } from "./container-link.ts";
import type { Host } from "./protocol.ts";

/**
 * Returns the leases that a network's running containers need and `held` lacks. A link's alias names its container. The
 * addresses come from the attachment's record or, if that is lost too, from the container's interface.
 */
export function findLostLeases(
  { kernel, files }: Pick<Host, "kernel" | "files">,
  { dataDir, network }: { readonly dataDir: string; readonly network: string },
  held: readonly HeldLease[],
): LostLease[] {
  const records = new AttachmentRecords(kernel(), files);
  const inUse: LostLease[] = [];
  const unrecorded = new Map<number, Link>();
  for (const link of kernel().links()) {
    const attachment = parseAttachmentAlias(link.alias);
    if (attachment?.network !== network) continue;
    const record = records.read(recordKey(attachment));
    if (record === undefined) unrecorded.set(link.index, link);
    // A lease that is newer than its record would seem to come from another plugin.
    else if (usesDataDir(files, record, dataDir)) inUse.push(...listRecordedLeases(record, records.writtenAt(record)));
  }
  inUse.push(...readConfiguredLeases(kernel(), unrecorded));
  const holders = new Map(held.map(({ ip, holder }) => [formatIp(ip), holder]));
  // If two containers already have one address, the lease stays with its holder.
  return [...Map.groupBy(inUse, ({ ip }) => formatIp(ip))].flatMap(([address, users]) => {
    const current = holders.get(address);
    return users.some(({ holder }) => current !== undefined && sameHolder(holder, current)) ? [] : users.slice(0, 1);
  });
}

export function listRecordedLeases(
  { containerId: id, ifname, addresses = [] }: AttachmentRecord,
  writtenAt?: bigint,
): LostLease[] {
  const ips = addresses.flatMap((address) => tryParseIp(String(address)) ?? []);
  return ips.map((ip) => ({ ip, holder: { id, ifname }, writtenAt }));
}

/** Searches the host's namespaces for the peers of `ports`, and removes those that it finds from the map. */
function readConfiguredLeases(kernel: Kernel, ports: Map<number, Link>): LostLease[] {
  const leases: LostLease[] = [];
  const visited = new Set<string>();
  for (const path of ports.size === 0 ? [] : listNetnsPaths()) {
    using netns = tryOpenNetns(path);
    if (netns === undefined || visited.has(netns.id)) continue;
    visited.add(netns.id);
    // A container can end during the search, and a rootless caller cannot enter the namespaces of other users.
    ignoreErrno(["ENODEV", "EPERM"], () => {
      for (const { port, addresses } of readPeerInterfaces(kernel, ports, path)) {
        ports.delete(port.index);
        const { containerId: id = "", ifname = "" } = parseAttachmentAlias(port.alias) ?? {};
        leases.push(...addresses.map(({ ip }) => ({ ip, holder: { id, ifname } })));
      }
    });
    if (ports.size === 0) break;
  }
  return leases;
}
