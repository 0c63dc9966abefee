import type { HeldLease } from "../ipam/directory.ts";
import type { GcResult } from "../ipam/gc.ts";
import type { LeaseStore } from "../ipam/store.ts";
import type { Link } from "../kernel/kernel.ts";
import type { Ip } from "../lib/address.ts";
import { throwAll } from "../lib/error.ts";
import { inLockedBatches } from "./attachment-lock.ts";
import { type AttachmentRecord, AttachmentRecords, recordKey, usesDataDir } from "./attachment-records.ts";
import { attachmentAlias, hostLinkName, type NetworkAttachment, networkAlias } from "./container-link.ts";
import { openLeaseStore } from "./lease-store.ts";
import { listRecordedLeases } from "./lost-leases.ts";
import { listLeasesOf, type ReleaseHost, releaseAttachments, removeReferenceRules } from "./release.ts";

// A runtime can skip DEL. An attachment is provably gone if it has a record, no call holds its lock, and the host has
// no link with its name or its alias.

export interface ReclaimOptions {
  /** Limits the search to the attachments with leases in this store. */
  readonly pool?: { readonly dataDir: string; readonly network: string };
  /** The maximum wait for a call that is attaching or releasing one of the containers. */
  readonly waitMs?: number;
}

export interface Reclaimed extends GcResult {
  readonly attachments: readonly NetworkAttachment[];
  /** The number of attachments that were skipped because a call holds their lock. */
  readonly busy: number;
}

/** Releases the attachments that are provably gone. Continues after a failure. */
export function reclaimAttachments(host: ReleaseHost, { pool, waitMs = 0 }: ReclaimOptions = {}): Reclaimed {
  const attachments: NetworkAttachment[] = [];
  const released: Ip[] = [];
  const failures: unknown[] = [];
  let busy = 0;
  const byPool = Map.groupBy(findUnlinked(host, pool), ({ dataDir, network }) => `${network} ${dataDir}`);
  for (const candidates of byPool.values()) {
    try {
      busy += inLockedBatches(host.files, candidates, waitMs, (locked) => {
        const result = reclaimLocked(host, locked);
        attachments.push(...result.attachments);
        released.push(...result.released);
        failures.push(...result.failures);
      }).length;
    } catch (error) {
      failures.push(error);
    }
  }
  return { attachments, released, failures, busy };
}

/** Releases an earlier attachment with the same identity if it is gone. The caller holds the attachment's lock. */
export function reclaimPredecessor(host: ReleaseHost, record: AttachmentRecord): void {
  throwAll(reclaimLocked(host, [record]).failures);
}

/** Returns the leases that {@link reclaimAttachments} would release if no call were in progress. */
export function listReclaimableLeases(host: ReleaseHost, dataDir: string, store: LeaseStore): HeldLease[] {
  const records = new AttachmentRecords(host.kernel(), host.files);
  const held = store.listed();
  return findUnlinked(host, { dataDir, network: store.network }).flatMap((record) => {
    const leases = held.filter(({ holder }) => holder.id === record.containerId && holder.ifname === record.ifname);
    return isSuperseded(records, record, store, leases) ? [] : leases;
  });
}

/** Restores the missing and damaged leases of the recorded attachments. Continues after a failure. */
export function restoreLeases(host: ReleaseHost): { readonly restored: Ip[]; readonly failures: unknown[] } {
  const records = new AttachmentRecords(host.kernel(), host.files);
  const all = records.keys().flatMap((key) => records.read(key) ?? []);
  const restored: Ip[] = [];
  const failures: unknown[] = [];
  for (const pool of Map.groupBy(all, ({ dataDir, network }) => `${network} ${dataDir}`).values()) {
    const { dataDir, network = "" } = pool[0] ?? {};
    if (dataDir === undefined) continue;
    try {
      const store = openLeaseStore(host, dataDir, network);
      const findDamaged = (record: AttachmentRecord) => listRecordedLeases(record).filter((each) => !store.has(each));
      const isAttached = (record: AttachmentRecord) => host.kernel().link(hostLinkName(record)) !== undefined;
      const damaged = pool
        .filter((record) => findDamaged(record).length > 0 && isAttached(record))
        .flatMap(findDamaged);
      if (damaged.length === 0) continue;
      store.rebuild();
      restored.push(...damaged.filter((lease) => store.has(lease)).map(({ ip }) => ip));
    } catch (error) {
      failures.push(error);
    }
  }
  return { restored, failures };
}

/** Reads only the records whose link name is missing, so that a search without a result reads no file. */
function findUnlinked(host: ReleaseHost, pool: ReclaimOptions["pool"]): AttachmentRecord[] {
  const records = new AttachmentRecords(host.kernel(), host.files);
  const keys = records.keys();
  if (keys.length === 0) return [];
  const links = host.kernel().links();
  const names = new Set(links.map(({ name }) => name));
  return keys
    .filter((key) => !names.has(`veth${key.slice(-8)}`))
    .flatMap((key) => records.read(key) ?? [])
    .filter(
      (record) =>
        pool === undefined || (record.network === pool.network && usesDataDir(host.files, record, pool.dataDir)),
    )
    .filter((record) => !hasLink(links, record));
}

/** Checks the attachments of one pool again, because a call may have completed before their locks were acquired. */
function reclaimLocked(host: ReleaseHost, locked: readonly AttachmentRecord[]): Omit<Reclaimed, "busy"> {
  const records = new AttachmentRecords(host.kernel(), host.files);
  const links = host.kernel().links();
  const gone = locked.filter(
    (record) => Bun.deepEquals(records.read(recordKey(record)), record) && !hasLink(links, record),
  );
  const [first] = gone;
  if (first === undefined) return { attachments: [], released: [], failures: [] };
  const store = first.dataDir === undefined ? undefined : openLeaseStore(host, first.dataDir, first.network);
  const attachments: AttachmentRecord[] = [];
  const held: HeldLease[] = [];
  for (const record of gone) {
    const leases = store === undefined ? [] : listLeasesOf(store, record);
    if (store !== undefined && isSuperseded(records, record, store, leases)) {
      records.remove(record);
      continue;
    }
    attachments.push(record);
    held.push(...leases);
  }
  const { network } = first;
  const departed = attachments
    .map(({ containerId }) => containerId)
    .filter((id) => !links.some(({ alias }) => alias?.startsWith(`${networkAlias(network)}${id} `)));
  const detach = [() => removeReferenceRules(host.kernel(), network, departed)];
  const leases = store && { store, list: () => held };
  return { attachments, ...releaseAttachments(host, attachments, { detach, leases }) };
}

/** The name also covers a link without an alias, and the alias covers a link that has another name. */
function hasLink(links: readonly Link[], attachment: NetworkAttachment): boolean {
  const [name, alias] = [hostLinkName(attachment), attachmentAlias(attachment)];
  return links.some((link) => link.name === name || link.alias === alias);
}

/**
 * Returns true if a plugin that ignores the records has attached the container again, with a link of any name. ADD
 * writes its record after its leases, so a newer lease comes from such a plugin.
 */
function isSuperseded(
  records: AttachmentRecords,
  record: AttachmentRecord,
  store: LeaseStore,
  leases: readonly HeldLease[],
): boolean {
  const recordedAt = records.writtenAt(record) ?? 0n;
  return leases.some(({ ip, holder }) => holder.ifname === undefined || (store.writtenAt(ip) ?? 0n) > recordedAt);
}
