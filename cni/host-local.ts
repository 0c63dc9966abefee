import { wasFirewallUsed } from "../firewall/lock.ts";
import { allocate, heldAddresses, type Lease, release } from "../ipam/allocate.ts";
import type { Owner } from "../ipam/lease.ts";
import type { LeaseStore } from "../ipam/store.ts";
import type { SetUsage } from "../ipam/usage.ts";
import type { Ip } from "../lib/address.ts";
import { messageOf, NetError, throwAll } from "../lib/error.ts";
import { asObject, required } from "../lib/formats/go-json.ts";
import { type HostLocalConfig, readDataDir, readHostLocalConfig, readResolvConf } from "./host-local-config.ts";
import { openLeaseStore } from "./lease-store.ts";
import type { Call, Host, Plugin } from "./protocol.ts";
import type { Result } from "./result.ts";

const loadRare = () => require("./rare-ipam.ts") as typeof import("./rare-ipam.ts");

/** A concurrent call that is releasing the same attachments finishes within milliseconds. */
const RECLAIM_WAIT_MS = 1000;

/** Implements host-local IPAM (cni.dev). Runs standalone as `dcos-ipam` and in-process for the bridge plugins. */
export const hostLocal: Plugin = {
  name: "dcos-ipam",
  about: "dcos-net host-local IPAM: allocates addresses from this node's ranges and stores one file per lease",
  add,
  del: (call, host) => void releaseAddresses(call, host),
  check: checkAddresses,
  gc: releaseStaleAddresses,
  status: checkPoolCapacity,
};

function add(call: Call, host: Host): Result {
  const result = leaseAddresses(call, host, readHostLocalConfig(call.config, call.version, call.args));
  try {
    clearLeasedAddresses(call, host, result);
  } catch (error) {
    releaseAddresses(call, host);
    throw error;
  }
  return result;
}

/** Removes the firewall entries that a previous holder has left for the result's addresses. */
export function clearLeasedAddresses(call: Call, host: Host, { ips }: Result, isMasqueraded = false): void {
  if (!wasFirewallUsed(host.files)) return;
  const addresses = ips.map(({ address }) => address.ip);
  loadRare().clearAddresses(host.kernel(), host.files, call.network, addresses, isMasqueraded);
}

/**
 * Allocates one address from each range set. If an address is unavailable, reclaims the attachments that are gone and
 * retries. Returns an IPAM result, which has no interface indexes.
 */
export function leaseAddresses(call: Call, host: Host, config: HostLocalConfig, preferred?: readonly Ip[]): Result {
  const dns = config.resolvConf === undefined ? {} : readResolvConf(host.files, config.resolvConf);
  const store = openLeaseStore(host, config.dataDir, call.network);
  const reserve = (): readonly Lease[] => allocate(store, config.sets, leaseOwner(call), config.requested, preferred);
  let leases: readonly Lease[];
  try {
    leases = reserve();
  } catch (error) {
    if (!(error instanceof NetError) || (error.code !== "exhausted" && error.code !== "conflict")) throw error;
    reclaimPool(call, host, config.dataDir);
    leases = reserve();
  }
  const ips = leases.map(({ address, gateway }) => ({ address, ...(gateway === undefined ? {} : { gateway }) }));
  return { interfaces: [], ips, routes: config.routes, dns };
}

/** A failure is only logged, so that the runtime receives the error about the pool. */
function reclaimPool(call: Call, host: Host, dataDir: string): void {
  try {
    const options = { pool: { dataDir, network: call.network }, waitMs: RECLAIM_WAIT_MS };
    const result = loadRare().reclaimAttachments(host, options);
    if (result.attachments.length > 0) call.note(`attachments without a link released: ${result.attachments.length}`);
    throwAll(result.failures);
  } catch (error) {
    call.note(`cannot release the attachments without a link: ${messageOf(error)}`);
  }
}

/** Releases the attachment's leases. */
export function releaseAddresses(call: Call, host: Host): void {
  release(openCallStore(call, host), leaseOwner(call));
}

export function checkAddresses(call: Call, host: Host): void {
  const owner = leaseOwner(call);
  if (heldAddresses(openCallStore(call, host), owner).length > 0) return;
  throw new NetError("not-found", {
    tried: `find an address of container ${owner.id} interface ${owner.ifname} on network ${call.network}`,
    reason: `host-local: Failed to find address added by container ${owner.id}`,
    remedy: "run CNI DEL and then ADD for the container to replace the deleted lease",
  });
}

/** Releases leases that have no valid attachment. Continues after a failure and reports all errors. */
function releaseStaleAddresses(call: Call, host: Host): void {
  if (call.attachments === undefined) return;
  const valid = call.attachments.map(({ containerId, ifname }) => ({ id: containerId, ifname }));
  throwAll(loadRare().collectGarbage(openCallStore(call, host), valid).failures);
}

/** Implements STATUS: fails if any range set is exhausted, even after reclaiming the attachments that are gone. */
export function checkPoolCapacity(call: Call, host: Host): void {
  const { dataDir, sets } = readHostLocalConfig(call.config, call.version, call.args);
  const store = openLeaseStore(host, dataDir, call.network);
  const findExhausted = (): SetUsage | undefined =>
    loadRare()
      .computeUsage(store, sets)
      .sets.find(({ free, orphaned }) => free === 0n && orphaned === 0);
  if (findExhausted() === undefined) return;
  reclaimPool(call, host, dataDir);
  const exhaustedSet = findExhausted();
  if (exhaustedSet === undefined) return;
  throw new NetError("exhausted", {
    tried: `serve another container on network ${call.network}`,
    reason: `all ${exhaustedSet.size} addresses of ${exhaustedSet.ranges} are in use`,
    remedy: "remove containers or widen the range; dcos-net ipam show lists the lease holders",
  });
}

function leaseOwner({ containerId, ifname }: Call): Owner {
  return { id: containerId, ifname };
}

export function readLeaseDirectory({ config }: Call): string {
  return readDataDir(required(config, "ipam", asObject));
}

function openCallStore(call: Call, host: Host): LeaseStore {
  return openLeaseStore(host, readLeaseDirectory(call), call.network);
}
