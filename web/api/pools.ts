import type { OverlayEntry } from "../../cluster/allocation/overlay-entries.ts";
import type { StatusBody } from "../../facts/fact.ts";
import { parsePrefix } from "../../lib/address.ts";
import type { AddressPool } from "./shape.ts";
import { type Assessment, assessAs, OK } from "./verdicts.ts";

/** Each half of a node's subnet reserves the network, gateway and broadcast addresses. */
const RESERVED_ADDRESSES = 3;
const NEARLY_FULL = 0.9;

/**
 * Returns the IPv4 address pools of a node's subnet. Mesos and CNI use the lower half of the subnet, and Docker uses
 * the upper half. Neither can borrow from the other.
 */
export function listPools(overlay: OverlayEntry, status: StatusBody | undefined): AddressPool[] {
  const { subnet, mesosBridge, dockerBridge, project, gateway } = overlay;
  const { containers = 0, docker } = status ?? {};
  // A flat network has no halves, and some stored facts have only the sum.
  if (subnet === undefined || gateway !== undefined || (containers > 0 && docker === undefined))
    return [{ runtime: "Containers", used: containers }];
  const size = Math.max(0, 2 ** (31 - parsePrefix(subnet).length) - RESERVED_ADDRESSES);
  const pools: AddressPool[] = [];
  if (mesosBridge && project === undefined) pools.push({ runtime: "CNI", used: containers - (docker ?? 0), size });
  if (dockerBridge) pools.push({ runtime: "Docker", used: docker ?? 0, size });
  return pools;
}

/** Returns the share of the pool that is in use, from 0 to 1. */
export function measurePool({ used, size }: AddressPool): number {
  return size === undefined || size === 0 ? 0 : used / size;
}

export function findFullestPool<T extends AddressPool>(pools: readonly T[]): T | undefined {
  return pools.toSorted((a, b) => measurePool(b) - measurePool(a) || b.used - a.used)[0];
}

export function assessPool(pool: AddressPool | undefined): Assessment {
  if (pool === undefined || measurePool(pool) < NEARLY_FULL) return OK;
  if (measurePool(pool) >= 1) return assessAs("failing", `no free ${pool.runtime} addresses`);
  return assessAs("degraded", `few free ${pool.runtime} addresses`);
}
