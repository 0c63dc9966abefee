import { inLockedBatches, wasAttachmentLocked } from "../../cni/attachment-lock.ts";
import { type AttachmentRecord, AttachmentRecords, recordKey, usesDataDir } from "../../cni/attachment-records.ts";
import { deleteVethPair } from "../../cni/container-link.ts";
import { type ReleaseHost, releaseAttachments, removeReferenceRules } from "../../cni/release.ts";
import { wasFirewallUsed } from "../../firewall/lock.ts";
import { clearAddresses } from "../../firewall/release.ts";
import type { HeldLease } from "../../ipam/directory.ts";
import type { GcResult } from "../../ipam/gc.ts";
import type { LeaseStore } from "../../ipam/store.ts";
import type { Ip } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";

const LOCK_WAIT_MS = 10_000;

export interface LeasePool {
  readonly dataDir: string;
  readonly store: LeaseStore;
  /** Returns the Podman task file of a container that has no attachment record. */
  readonly findTaskFile: (containerId: string) => string | undefined;
}

/**
 * Releases the attachments of the leases that `select` returns. `select` runs again while the attachments are locked,
 * so it can compare the leases with the host's links.
 */
export function releaseLeaseHolders(
  host: ReleaseHost,
  pool: LeasePool,
  select: (leases: readonly HeldLease[]) => readonly HeldLease[],
): GcResult {
  const { store } = pool;
  const listAll = (): readonly HeldLease[] => store.lockedIfPresent((leases) => leases.all()) ?? [];
  // A legacy lease has no interface name, and no attachment of a dcos-net plugin matches an empty one.
  const toAttachment = ({ holder }: HeldLease): AttachmentRecord => ({
    network: store.network,
    containerId: holder.id,
    ifname: holder.ifname ?? "",
  });
  const groupByAttachment = (leases: readonly HeldLease[]): Map<string, HeldLease[]> =>
    Map.groupBy(leases, (lease) => recordKey(toAttachment(lease)));
  const released: Ip[] = [];
  const failures: unknown[] = [];
  const releaseBatch = (batch: readonly AttachmentRecord[]): void => {
    const all = listAll();
    const selected = groupByAttachment(select(all));
    const attachments = batch.filter((attachment) => selected.has(recordKey(attachment)));
    const leases = attachments.flatMap((attachment) => selected.get(recordKey(attachment)) ?? []);
    try {
      const result = releaseHolders(host, pool, attachments, leases, all);
      released.push(...result.released);
      failures.push(...result.failures);
    } catch (error) {
      failures.push(error);
    }
  };
  const holders = [...groupByAttachment(select(listAll())).values()].flatMap(([lease]) =>
    lease === undefined ? [] : toAttachment(lease),
  );
  if (!wasAttachmentLocked(host.files)) releaseBatch(holders);
  else {
    for (const { containerId } of inLockedBatches(host.files, holders, LOCK_WAIT_MS, releaseBatch)) {
      const tried = `release the addresses of container ${containerId}`;
      failures.push(new NetError("busy", { tried, reason: "a CNI call for the container is in progress" }));
    }
  }
  return { released, failures };
}

/** `leases` is the part of `all` that the holders lose. */
function releaseHolders(
  host: ReleaseHost,
  { dataDir, store, findTaskFile }: LeasePool,
  holders: readonly AttachmentRecord[],
  leases: readonly HeldLease[],
  all: readonly HeldLease[],
): GcResult {
  const { network } = store;
  const kernel = host.kernel();
  const records = new AttachmentRecords(kernel, host.files);
  const attachments = holders
    .map(
      (holder) => records.read(recordKey(holder)) ?? { ...holder, dataDir, taskFile: findTaskFile(holder.containerId) },
    )
    // A container whose record names another lease directory does not depend on these leases.
    .filter((record) => usesDataDir(host.files, record, dataDir));
  const ids = new Set(attachments.map(({ containerId }) => containerId));
  const addresses = leases.filter(({ holder }) => ids.has(holder.id)).map(({ ip }) => ip);
  const freed = new Set(leases);
  const remaining = new Set(all.filter((lease) => !freed.has(lease)).map(({ holder }) => holder.id));
  return releaseAttachments(host, attachments, {
    detach: [
      ...attachments.map((attachment) => () => deleteVethPair(host, undefined, attachment)),
      () => removeReferenceRules(kernel, network, ids.difference(remaining)),
      // The Docker driver's firewall entries have other owners than its leases.
      () => wasFirewallUsed(host.files) && clearAddresses(kernel, host.files, network, addresses),
    ],
    leases: { store, list: () => leases },
  });
}
