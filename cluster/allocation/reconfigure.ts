import { contains, type Family, formatIp, formatPrefix, type Prefix } from "../../lib/address.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { NetError } from "../../lib/error.ts";
import type { NodeSubnets, Overlay, OverlayRange } from "../networks/cluster.ts";
import { findOverlayContaining, overlayRange } from "../networks/subnet.ts";
import type { OverlayNetwork } from "./network.ts";
import { blockProblem, createEmptyPools, endpointBlock, type Pool, poolKey } from "./pool.ts";
import { buildRegistry, type Draft, type NodeRecord, putRecord, type Registry } from "./registry.ts";

/** Returns a node's last reported container count for an overlay, if any. */
export type ContainerCount = (node: string, overlay: string) => number | undefined;

/** A reason to reject a configuration change. */
export interface Obstacle {
  /** The setting that the error message names, such as `vtep_subnet` or `overlay dcos subnet6`. */
  readonly key: string;
  readonly reason: string;
  readonly remedy: string;
  /** Sorted IDs of the nodes that block the change. */
  readonly nodes: readonly string[];
}

const NODES_SHOWN = 20;
const indexOverlays = memoLast(({ overlays }: OverlayNetwork) => new Map(overlays.map((each) => [each.name, each])));

/**
 * Returns the reasons to reject `next`. These changes are allowed:
 * - adding, enabling or disabling an overlay;
 * - resizing a range, if all allocations still fit;
 * - changing the OUI or MTU;
 * - removing an overlay or one of its families, if the overlay is disabled and has no containers.
 * An overlay must be disabled before removal so that its container count cannot increase.
 */
export function findObstacles(registry: Registry, next: OverlayNetwork, containers: ContainerCount): Obstacle[] {
  const records = [...registry.records.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  const found = [...findEndpointObstacles(records, next), ...findAddressObstacles(records, next)];
  const pools = createEmptyPools(next);
  for (const overlay of registry.network.overlays) {
    for (const family of [4, 6] as const) {
      const holders = records.filter((record) => subnetOf(record, overlay.name, family) !== undefined);
      if (holders.length === 0) continue;
      const range = rangeAfter(next, overlay.name, family);
      const more =
        range === undefined
          ? findRemovalObstacles(overlay, family, holders, containers)
          : findResizeObstacles(overlay, family, range, holders, pools.get(poolKey(family, overlay.name)));
      found.push(...more);
    }
  }
  return found.filter(({ nodes }) => nodes.length > 0);
}

/**
 * Applies `next`, or leaves the draft unchanged and throws a NetError `conflict` that lists all obstacles. As in DC/OS,
 * nodes get subnets in new overlays when they reregister. The node records are stored before the configuration, so the
 * store stays consistent if the commit is interrupted.
 */
export function reconfigure(
  draft: Draft,
  next: OverlayNetwork,
  containers: ContainerCount,
  contested: ReadonlySet<string> = new Set(),
): void {
  const nextPools = createEmptyPools(next);
  const records = new Map(
    [...draft.records].map(([id, record]) => [id, dropDiscardedSubnets(nextPools, record, contested)]),
  );
  requireNoObstacles({ ...draft, records }, next, containers);
  for (const record of records.values()) {
    const retained = dropObsoleteAllocations(record, next);
    if (retained !== draft.records.get(record.id)) putRecord(draft, retained);
  }
  const { pools } = buildRegistry(next, draft.records.values());
  draft.pools.clear();
  for (const [key, pool] of pools) draft.pools.set(key, pool);
  draft.network = next;
  draft.changes.push({ do: "network", network: next });
}

/** Throws a NetError `conflict` that lists the reasons to reject `next`, if there are any. */
export function requireNoObstacles(registry: Registry, next: OverlayNetwork, containers: ContainerCount): void {
  const obstacles = findObstacles(registry, next, containers);
  if (obstacles.length > 0) throw reconfigureError(obstacles);
}

function findEndpointObstacles(records: readonly NodeRecord[], next: OverlayNetwork): Obstacle[] {
  const pools = createEmptyPools(next);
  return ([4, 6] as const).flatMap((family): Obstacle[] => {
    const pool = pools.get(poolKey(family));
    // The pool is missing only if `next` has no vtep_subnet6. Validation then allows no IPv6 overlay, so the nodes'
    // IPv6 tunnel endpoints can be dropped.
    if (pool === undefined) return [];
    const nodes = records.filter(({ vtep }) => {
      const ip = family === 4 ? vtep.ip : vtep.ip6;
      return ip !== undefined && blockProblem(pool, endpointBlock(ip)) !== undefined;
    });
    const reason = `tunnel endpoints lie outside ${formatPrefix(pool.space)}`;
    const remedy = "choose a range that includes the current range";
    return [{ key: pool.key, reason, remedy, nodes: nodes.map(({ id }) => id) }];
  });
}

/** A range that contains a node's address would route encapsulated packets back into the tunnel. */
function findAddressObstacles(records: readonly NodeRecord[], next: OverlayNetwork): Obstacle[] {
  const byReason = new Map<string, string[]>();
  for (const { id, address, address6 } of records) {
    for (const ip of [address, address6]) {
      const overlay = ip === undefined ? undefined : findOverlayContaining(next.overlays, ip);
      const pool = [next.vtepSubnet, next.vtepSubnet6].find(
        (subnet) => subnet !== undefined && ip !== undefined && contains(subnet, ip),
      );
      if (ip === undefined || (overlay === undefined && pool === undefined)) continue;
      const where = overlay === undefined ? "the tunnel endpoints' range" : `overlay ${overlay.name}`;
      const reason = `nodes' own addresses, such as ${formatIp(ip)}, lie inside ${where}`;
      const groupReason = [...byReason.keys()].find((known) => known.endsWith(where)) ?? reason;
      byReason.set(groupReason, [...(byReason.get(groupReason) ?? []), id]);
    }
  }
  const remedy = "choose a range that excludes the nodes' addresses";
  return [...byReason].map(([reason, nodes]) => ({ key: "address", reason, remedy, nodes }));
}

function findRemovalObstacles(
  overlay: Overlay,
  family: Family,
  holders: readonly NodeRecord[],
  containers: ContainerCount,
): Obstacle[] {
  const key = poolKey(family, overlay.name);
  if (overlay.enabled) {
    const reason = `the overlay is enabled, and ${holders.length} nodes have a subnet in it`;
    const remedy = "first set enabled: false, wait for the overlay's containers to exit, and then remove the overlay";
    return [{ key, reason, remedy, nodes: holders.map(({ id }) => id) }];
  }
  const nodesWhere = (test: (count: number | undefined) => boolean) =>
    holders.filter(({ id }) => test(containers(id, overlay.name))).map(({ id }) => id);
  return [
    {
      key,
      reason: "containers still run in the overlay",
      remedy: "move or stop the containers, then try again",
      nodes: nodesWhere((count) => count !== undefined && count > 0),
    },
    {
      key,
      reason: "the overlay's container count is unknown",
      remedy: "wait for these nodes to report, or forget decommissioned nodes",
      nodes: nodesWhere((count) => count === undefined),
    },
  ];
}

function findResizeObstacles(
  overlay: Overlay,
  family: Family,
  range: OverlayRange,
  holders: readonly NodeRecord[],
  pool: Pool | undefined,
): Obstacle[] {
  const nodes = holders.filter((record) => {
    const held = subnetOf(record, overlay.name, family);
    return held !== undefined && (pool === undefined || blockProblem(pool, held) !== undefined);
  });
  const reason = `allocated subnets are not /${range.nodeLength} blocks of ${formatPrefix(range.subnet)}`;
  const remedy =
    "keep the per-node prefix length and choose a range that contains the current range, or replace this overlay with a new overlay";
  return [{ key: poolKey(family, overlay.name), reason, remedy, nodes: nodes.map(({ id }) => id) }];
}

/** Removes allocations whose pools no longer exist. Returns the same object if nothing changes. */
export function dropObsoleteAllocations(record: NodeRecord, next: OverlayNetwork): NodeRecord {
  const dropsIp6 = record.vtep.ip6 !== undefined && next.vtepSubnet6 === undefined;
  const subnets = new Map<string, NodeSubnets>();
  let dropped = dropsIp6;
  for (const [name, held] of record.subnets) {
    const retained = {
      v4: rangeAfter(next, name, 4) === undefined ? undefined : held.v4,
      v6: rangeAfter(next, name, 6) === undefined ? undefined : held.v6,
    };
    if (retained.v4 !== held.v4 || retained.v6 !== held.v6) dropped = true;
    if (retained.v4 !== undefined || retained.v6 !== undefined) subnets.set(name, retained);
  }
  if (!dropped) return record;
  return { ...record, subnets, vtep: dropsIp6 ? { ...record.vtep, ip6: undefined } : record.vtep };
}

/**
 * Drops the subnets that a node has from a discarded definition of one of the `contested` overlays. They lie outside
 * the overlay's pool, and would otherwise block the node's other addresses and every change of the configuration.
 */
export function dropDiscardedSubnets(
  pools: ReadonlyMap<string, Pool>,
  record: NodeRecord,
  contested: ReadonlySet<string>,
): NodeRecord {
  if (contested.size === 0) return record;
  const isOutside = (name: string, block: Prefix | undefined): boolean => {
    const pool = block && pools.get(poolKey(block.ip.family, name));
    return block !== undefined && pool !== undefined && blockProblem(pool, block) !== undefined;
  };
  const kept = [...record.subnets].filter(
    ([name, { v4, v6 }]) => !contested.has(name) || !(isOutside(name, v4) || isOutside(name, v6)),
  );
  return kept.length === record.subnets.size ? record : { ...record, subnets: new Map(kept) };
}

function rangeAfter(next: OverlayNetwork, name: string, family: Family): OverlayRange | undefined {
  const overlay = indexOverlays(next).get(name);
  return overlay === undefined ? undefined : overlayRange(overlay, family);
}

function subnetOf(record: NodeRecord, overlay: string, family: Family): Prefix | undefined {
  const subnets = record.subnets.get(overlay);
  return family === 4 ? subnets?.v4 : subnets?.v6;
}

function reconfigureError(obstacles: readonly Obstacle[]): NetError {
  const sentences = obstacles.map(({ key, reason, remedy, nodes }) => {
    const shown = nodes.slice(0, NODES_SHOWN).join(", ");
    const more = nodes.length > NODES_SHOWN ? ` and ${nodes.length - NODES_SHOWN} more` : "";
    return `${key}: ${reason} (nodes ${shown}${more}): ${remedy}`;
  });
  return new NetError("conflict", {
    tried: "change the overlays",
    reason: sentences.join("; "),
    remedy: "nothing was changed",
  });
}
