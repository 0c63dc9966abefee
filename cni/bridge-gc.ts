import { staleOwnerFilter } from "../firewall/commands.ts";
import { selectUnlisted } from "../ipam/gc.ts";
import type { Link } from "../kernel/kernel.ts";
import { hasErrno, throwAll } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import { isAttachmentIdle } from "./attachment-lock.ts";
import { AttachmentRecords } from "./attachment-records.ts";
import { readBridgeConfig } from "./bridge-config.ts";
import { attachmentAlias, networkAlias, parseUnaliasedVethNumber } from "./container-link.ts";
import { delegate } from "./delegate.ts";
import { findDataDir } from "./ipam.ts";
import { openLeaseStore } from "./lease-store.ts";
import type { Call, Host } from "./protocol.ts";
import { releaseAttachments, removeReferenceRules } from "./release.ts";
import { readRuntimeRequest } from "./request.ts";

/** Implements GC for the bridge plugins. Releases all of the network's resources that have no valid attachment. */
export function gcBridge(call: Call, host: Host): void {
  const { ipam } = readBridgeConfig(call.config, readRuntimeRequest(call.config), call.args);
  const { network, attachments } = call;
  if (attachments === undefined) return;
  const valid = new Set(attachments.map((attachment) => attachmentAlias({ network, ...attachment })));
  const records = new AttachmentRecords(host.kernel(), host.files);
  const stale = records
    .keys()
    .flatMap((key) => records.read(key) ?? [])
    .filter((record) => record.network === network && !valid.has(attachmentAlias(record)));
  const dataDir = findDataDir(call, ipam?.type);
  const store = dataDir === undefined ? undefined : openLeaseStore(host, dataDir, network);
  const owners = attachments.map(({ containerId, ifname }) => ({ id: containerId, ifname }));
  const departed = new Set(stale.map(({ containerId }) => containerId)).difference(new Set(owners.map(({ id }) => id)));
  const result = releaseAttachments(host, stale, {
    // The reference portmap plugin does not implement GC.
    detach: [
      () => deleteStaleLinks(host, network, valid),
      () => removeReferenceRules(host.kernel(), network, departed),
    ],
    isOrphan: staleOwnerFilter(network, attachments),
    leases: store && { store, list: () => selectUnlisted(store.lockedIfPresent((all) => all.all()) ?? [], owners) },
  });
  throwAll(result.failures);
  if (ipam !== undefined && store === undefined) delegate("GC", call, host, ipam.type);
}

/**
 * Deletes the network's stale host-side veths, and veths whose ADD was killed before it set an alias. The kernel also
 * deletes the peer of each veth, regardless of the peer's namespace.
 */
function deleteStaleLinks(host: Host, network: string, valid: ReadonlySet<string>): void {
  const stale = host
    .kernel()
    .links()
    .filter((link) => isAbandoned(link, host.files) || isStale(link, network, valid));
  const outcome = host.kernel().attempt(stale.map(({ name }) => ({ do: "link.delete", dev: name })));
  // The kernel removes a deleted namespace's links asynchronously, so some links may already be gone.
  const failure = outcome.find((error) => error !== undefined && !hasErrno(error, "ENODEV"));
  if (failure !== undefined) throw failure;
}

function isStale({ kind, alias }: Link, network: string, valid: ReadonlySet<string>): boolean {
  return kind === "veth" && alias?.startsWith(networkAlias(network)) === true && !valid.has(alias);
}

function isAbandoned(link: Link, files: Files): boolean {
  const number = parseUnaliasedVethNumber(link);
  return number !== undefined && isAttachmentIdle(files, number);
}
