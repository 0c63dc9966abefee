import { contains, equalIp, type Family, formatIp, formatPrefix, type Prefix, sameIp } from "../../lib/address.ts";
import type { NodeSubnets, Overlay } from "../networks/cluster.ts";
import type { Lane } from "../networks/lane.ts";
import { findOverlayContaining, overlayRange, vtepMac } from "../networks/subnet.ts";
import { isDcosNodeId } from "./dcos-id.ts";
import { allocateBlock, type BlockOrder, type Pool, poolKey } from "./pool.ts";
import { type Draft, freeAddress, type NodeRecord, putRecord } from "./registry.ts";
import type { NodeRequest, Refusal } from "./types.ts";

/**
 * Returns the latest request of a node that may be alive, or undefined for a dead node. Call this function only after
 * the initial sync. Before then, nodes that gossip has not discovered yet appear dead.
 */
export type LiveNodes = (id: string) => NodeRequest | undefined;

/** Returns true if two node IDs that share an address belong to one host, which lost its state between them. */
type SameHost = (previousId: string, id: string) => boolean;

/** The blocks that forgotten nodes had, by pool key and then by the last holder's ID, in the order of their release. */
export type ReleasedBlocks = ReadonlyMap<string, ReadonlyMap<string, Prefix>>;

const NOT_IMPORTED: Refusal = {
  code: "invalid",
  key: "allocation",
  overlay: undefined,
  reason: "the leader has not imported a DC/OS allocation for this host",
  remedy: "check that the host has registered with Mesos, and run `dcos-net migrate status`",
};

/** Optional rules for {@link register}. */
export interface RegisterRules {
  /** If omitted, a new node inherits only a record that was restored from a backup. */
  readonly isSameHost?: SameHost | undefined;
  /**
   * Set in a DC/OS cluster, where the Mesos overlay module also allocates. A DC/OS host gets no subnets in these
   * overlays. Other allocations start at the top of each range, because the module starts at the bottom.
   */
  readonly isDcosOverlay?: ((name: string) => boolean) | undefined;
  /** Returns this leader's lane while another master may be allocating too. */
  readonly lane?: (() => Lane | undefined) | undefined;
  readonly released?: (() => ReleasedBlocks) | undefined;
}

/** The working state of one registration. */
interface Allocation {
  readonly id: string;
  readonly draft: Draft;
  /** The modified pools. */
  readonly pools: Map<string, Pool>;
  readonly refusals: Refusal[];
  readonly rules: RegisterRules;
}

/**
 * Allocates a node's missing resources and records its current address and request. Idempotent: existing allocations
 * are kept. An endpoint or overlay is allocated in all of its address families or in none. Failures are recorded in the
 * draft's `refusals`.
 */
export function register(draft: Draft, node: NodeRequest, live: LiveNodes, rules: RegisterRules = {}): void {
  const problem = addressProblem(draft, node, live);
  if (problem === undefined) claimRecord(draft, node, live, rules.isSameHost);
  const known = draft.records.get(node.id);
  const refusals = problem === undefined ? [] : [problem];
  if (problem === undefined || known !== undefined) {
    const pools = new Map<string, Pool>();
    const allocation = { id: node.id, draft, pools, refusals, rules };
    const withEndpoint = problem === undefined ? allocateEndpoint(allocation, node, known) : known;
    if (withEndpoint !== undefined) saveRecord(draft, pools, known, addSubnets(allocation, withEndpoint, node), node);
  }
  if (refusals.length === 0) draft.refusals.delete(node.id);
  else draft.refusals.set(node.id, refusals);
}

/**
 * Assigns an existing record to the registering node, if the record was restored from a backup or belongs to the same
 * host. The record is matched by node ID and then by address, because a host that lost its state has a new node ID.
 */
function claimRecord(draft: Draft, { id, address }: NodeRequest, live: LiveNodes, isSameHost?: SameHost): void {
  const record = draft.records.get(id) ?? draft.records.get(draft.byAddress.get(formatIp(address)) ?? "");
  if (record === undefined) return;
  const { restored, ...claimed } = record;
  if (restored !== true && (record.id === id || isSameHost?.(record.id, id) !== true)) return;
  if (record.id !== id) {
    if (live(record.id) !== undefined) return;
    freeAddress(draft.byAddress, record);
    draft.records.delete(record.id);
    draft.changes.push({ do: "remove", id: record.id });
  }
  putRecord(draft, { ...claimed, id });
}

/**
 * Rejects an address that would be routed into the tunnel or that belongs to another node. A node that is dead or has
 * moved loses its claim to an address.
 */
function addressProblem({ network, byAddress }: Draft, node: NodeRequest, live: LiveNodes): Refusal | undefined {
  const inside = describeAddressOverlap(network, node);
  if (inside !== undefined) {
    const reason = `the node's address ${inside}`;
    return buildRefusal("invalid", "address", undefined, reason, "change the node's address or the overlay's range");
  }
  const owner = byAddress.get(formatIp(node.address));
  if (owner === undefined || owner === node.id) return undefined;
  const other = live(owner);
  if (other === undefined || !equalIp(other.address, node.address)) return undefined;
  const reason = `${formatIp(node.address)} is the address of node ${owner}, which is alive`;
  return buildRefusal("conflict", "address", undefined, reason, "give each host a unique address and node ID");
}

function describeAddressOverlap(
  { vtepSubnet, vtepSubnet6, overlays }: Draft["network"],
  node: NodeRequest,
): string | undefined {
  for (const ip of [node.address, node.address6]) {
    if (ip === undefined) continue;
    const overlay = findOverlayContaining(overlays, ip);
    if (overlay !== undefined) return `${formatIp(ip)} lies inside overlay ${overlay.name}`;
    const pool = [vtepSubnet, vtepSubnet6].find((subnet) => subnet !== undefined && contains(subnet, ip));
    if (pool !== undefined) return `${formatIp(ip)} lies inside the tunnel endpoint range ${formatPrefix(pool)}`;
  }
  return undefined;
}

/**
 * Returns the updated record with an endpoint in each configured family, or undefined if no endpoint is available for a
 * new node.
 */
function allocateEndpoint(
  allocation: Allocation,
  node: NodeRequest,
  known: NodeRecord | undefined,
): NodeRecord | undefined {
  const { draft, refusals, rules } = allocation;
  const { id, address, address6, allocationRequest } = node;
  const present = { id, address, address6, allocationRequest, superseded: false };
  // Unmigrated hosts route by the allocations of the Mesos overlay module, so they could not reach another endpoint.
  if (
    isDcosNodeId(id) &&
    draft.network.overlays.some(({ name, enabled }) => enabled && rules.isDcosOverlay?.(name) !== false)
  ) {
    if (known === undefined) refusals.push(NOT_IMPORTED);
    return known && { ...known, ...present };
  }
  const families: Family[] = known === undefined ? [4] : [];
  if (known?.vtep.ip6 === undefined && draft.network.vtepSubnet6 !== undefined) families.push(6);
  const blocks = allocateBlocks(allocation, families, undefined);
  if (known !== undefined) {
    const ip6 = known.vtep.ip6 ?? blocks?.get(6)?.ip;
    return { ...known, ...present, vtep: { ...known.vtep, ip6 } };
  }
  const ip = blocks?.get(4)?.ip;
  if (ip === undefined) return undefined;
  const vtep = { ip, ip6: blocks?.get(6)?.ip, mac: vtepMac(draft.network.macOui, ip) };
  return { ...present, vtep, subnets: new Map() };
}

function addSubnets(allocation: Allocation, record: NodeRecord, { id, allocationRequest }: NodeRequest): NodeRecord {
  if (!allocationRequest.allocateSubnet) return record;
  const subnets = new Map(record.subnets);
  for (const overlay of allocation.draft.network.overlays) {
    if (allocation.rules.isDcosOverlay?.(overlay.name) === true && isDcosNodeId(id)) continue;
    const held = subnets.get(overlay.name);
    const missing = overlay.enabled ? missingFamilies(overlay, held) : [];
    const blocks = missing.length === 0 ? undefined : allocateBlocks(allocation, missing, overlay.name);
    if (blocks === undefined) continue;
    subnets.set(overlay.name, { v4: held?.v4 ?? blocks.get(4), v6: held?.v6 ?? blocks.get(6) });
  }
  return { ...record, subnets };
}

function missingFamilies(overlay: Overlay, held: NodeSubnets | undefined): Family[] {
  return ([4, 6] as const).filter((family) => {
    const has = family === 4 ? held?.v4 : held?.v6;
    return has === undefined && overlayRange(overlay, family) !== undefined;
  });
}

/** Allocates one block per family. Updates `pools` only if all allocations succeed. */
function allocateBlocks(
  { id, draft, pools, refusals, rules }: Allocation,
  families: readonly Family[],
  overlay: string | undefined,
): Map<Family, Prefix> | undefined {
  const blocks = new Map<Family, Prefix>();
  if (families.length === 0) return blocks;
  const from = rules.lane?.() ?? (rules.isDcosOverlay === undefined ? "bottom" : "top");
  const released = rules.released?.();
  // A new overlay can have the range of a removed one.
  const orphaned = [...(released ?? [])].flatMap(([key, blocks]) => (draft.pools.has(key) ? [] : [...blocks.values()]));
  const updatedPools = new Map<string, Pool>();
  for (const family of families) {
    const key = poolKey(family, overlay);
    const pool = pools.get(key) ?? draft.pools.get(key);
    const blocksOfPool = released?.get(key);
    const order: BlockOrder = {
      from,
      released: [...orphaned, ...(blocksOfPool?.values() ?? [])],
      previous: blocksOfPool?.get(id),
    };
    const allocation = pool === undefined ? undefined : allocateBlock(pool, order);
    if (pool !== undefined && allocation === undefined) {
      refusals.push(poolExhaustedRefusal(pool, overlay));
      return undefined;
    }
    if (allocation === undefined) throw new Error(`the configuration has no pool ${key}`);
    blocks.set(family, allocation.block);
    updatedPools.set(key, allocation.rest);
  }
  for (const [key, rest] of updatedPools) pools.set(key, rest);
  return blocks;
}

/** Writes the record to the draft if it has changed. */
function saveRecord(
  draft: Draft,
  pools: ReadonlyMap<string, Pool>,
  known: NodeRecord | undefined,
  record: NodeRecord,
  node: NodeRequest,
): void {
  for (const [key, pool] of pools) draft.pools.set(key, pool);
  if (known !== undefined && sameRecord(known, record)) return;
  const owner = record.superseded ? undefined : draft.byAddress.get(formatIp(node.address));
  const previousOwner = owner === undefined || owner === record.id ? undefined : draft.records.get(owner);
  if (previousOwner !== undefined && equalIp(record.address, node.address))
    putRecord(draft, { ...previousOwner, superseded: true });
  putRecord(draft, record);
}

function sameRecord(a: NodeRecord, b: NodeRecord): boolean {
  return (
    a.superseded === b.superseded &&
    sameIp(a.address, b.address) &&
    sameIp(a.address6, b.address6) &&
    sameIp(a.vtep.ip6, b.vtep.ip6) &&
    a.allocationRequest.allocateSubnet === b.allocationRequest.allocateSubnet &&
    a.allocationRequest.mesosBridge === b.allocationRequest.mesosBridge &&
    a.allocationRequest.dockerBridge === b.allocationRequest.dockerBridge &&
    a.subnets.size === b.subnets.size &&
    [...b.subnets].every(([name, { v4, v6 }]) => {
      const other = a.subnets.get(name);
      return sameIp(other?.v4?.ip, v4?.ip) && sameIp(other?.v6?.ip, v6?.ip);
    })
  );
}

function poolExhaustedRefusal({ key, space, max, min }: Pool, overlay: string | undefined): Refusal {
  const reason = `all ${max - min + 1n} entries of ${key} ${formatPrefix(space)} are allocated`;
  const remedy = "forget decommissioned nodes, or widen the range in the configuration";
  return buildRefusal("exhausted", key, overlay, reason, remedy);
}

function buildRefusal(
  code: Refusal["code"],
  key: string,
  overlay: string | undefined,
  reason: string,
  remedy: string,
): Refusal {
  return { code, key, overlay, reason, remedy };
}
