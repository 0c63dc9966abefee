import type { OwnerFilter } from "../firewall/commands.ts";
import { removeLegacyHostPorts, removeLegacyMasquerade, removeNativeHostPorts } from "../firewall/legacy-rules.ts";
import { wasFirewallUsed } from "../firewall/lock.ts";
import { ownerComment } from "../firewall/owner.ts";
import { release } from "../firewall/release.ts";
import type { HeldLease } from "../ipam/directory.ts";
import { type GcResult, releaseLeases } from "../ipam/gc.ts";
import { leasesForInterface } from "../ipam/lease.ts";
import type { LeaseStore } from "../ipam/store.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { formatIp } from "../lib/address.ts";
import { ignoreErrno, throwAll } from "../lib/error.ts";
import { type AttachmentRecord, AttachmentRecords } from "./attachment-records.ts";
import type { NetworkAttachment } from "./container-link.ts";
import { openLeaseStore } from "./lease-store.ts";
import { releaseNames } from "./named-container.ts";
import type { Host } from "./protocol.ts";
import { withdrawTaskAddresses } from "./task-file.ts";

/** The lease files need neither privileges nor nftables, so these errors do not prevent their removal. */
const NO_NFTABLES_ACCESS = ["EPERM", "EINVAL", "EOPNOTSUPP", "EPROTONOSUPPORT"];

export type ReleaseHost = Pick<Host, "kernel" | "files" | "deleteLink">;

export interface ReleaseOptions {
  /** Steps that remove the links, and any rules of other plugins. */
  readonly detach?: readonly (() => unknown)[];
  /** The store of the attachments' leases, and a function that selects them. */
  readonly leases?: { readonly store: LeaseStore; readonly list: () => readonly HeldLease[] } | undefined;
  /** Selects further firewall entries, whose attachments are unknown. */
  readonly isOrphan?: OwnerFilter;
}

/**
 * Runs the release operation for CNI attachments of one network. Throws if the leases must stay, and otherwise reports
 * each lease that could not be removed. A record stays until its leases are gone, so that the agent retries.
 */
export function releaseAttachments(
  host: ReleaseHost,
  attachments: readonly AttachmentRecord[],
  { detach = [], leases, isOrphan }: ReleaseOptions,
): GcResult {
  const { files } = host;
  const owners = new Set<string | undefined>(attachments.map(ownerComment));
  let selected: readonly HeldLease[] | undefined;
  const listLeases = (): readonly HeldLease[] => (selected ??= leases?.list() ?? []);
  let result: GcResult = { released: [], failures: [] };
  release(host.kernel(), files, {
    detach: [...attachments.map((attachment) => () => withdrawNames(host, attachment, listLeases)), ...detach],
    isOwner: (entry) => owners.has(entry.comment) || isOrphan?.(entry) === true,
    usesFirewall: isOrphan !== undefined || wasFirewallUsed(files),
    listAddresses: () => listLeases().map(({ ip }) => ip),
    releaseLeases() {
      if (leases !== undefined) result = releaseLeases(leases.store, listLeases());
    },
  });
  const records = new AttachmentRecords(host.kernel(), files);
  if (result.failures.length === 0) for (const attachment of attachments) records.remove(attachment);
  return result;
}

/** Releases one attachment, whose lock the caller holds. `detach` removes its link. */
export function releaseAttachment(
  host: ReleaseHost,
  attachment: AttachmentRecord,
  detach: readonly (() => unknown)[],
): void {
  const { dataDir, network } = attachment;
  const store = dataDir === undefined ? undefined : openLeaseStore(host, dataDir, network);
  const leases = store && { store, list: () => listLeasesOf(store, attachment) };
  throwAll(releaseAttachments(host, [attachment], { detach, leases }).failures);
}

/**
 * Removes what the DEL of the reference plugins would have removed, because a chained `portmap` can lead to the address.
 * Their rules cover all of a container's interfaces, so the containers must have left the network.
 */
export function removeReferenceRules(kernel: Kernel, network: string, containerIds: Iterable<string>): void {
  const linked = new Set(kernel.links().flatMap(({ alias }) => alias?.split(" ") ?? []));
  ignoreErrno(NO_NFTABLES_ACCESS, () => {
    for (const containerId of containerIds) {
      removeLegacyHostPorts(kernel, { network, containerId });
      removeLegacyMasquerade(kernel, { network, containerId });
      if (!linked.has(containerId)) removeNativeHostPorts(kernel, containerId);
    }
  });
}

export function listLeasesOf(store: LeaseStore, { containerId, ifname }: NetworkAttachment): readonly HeldLease[] {
  return store.lockedIfPresent((leases) => leasesForInterface(leases.of(containerId), ifname)) ?? [];
}

function withdrawNames(
  { files }: ReleaseHost,
  attachment: AttachmentRecord,
  listLeases: () => readonly HeldLease[],
): void {
  const { namesDirectory, taskFile, addresses } = attachment;
  if (namesDirectory !== undefined) releaseNames(attachment, files, namesDirectory);
  if (taskFile === undefined) return;
  const withdrawn = new Set(addresses ?? listLeases().map(({ ip }) => formatIp(ip)));
  withdrawTaskAddresses(files, taskFile, (address) => withdrawn.has(address));
}
