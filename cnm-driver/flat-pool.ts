import { completeRangeSets, type RangeSet } from "../ipam/range.ts";
import {
  contains,
  equalIp,
  firstAddress,
  formatIp,
  formatPrefix,
  type Ip,
  lastAddress,
  type Prefix,
} from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { splitAround } from "../lib/net/address-runs.ts";
import type { DockerOverlay, DockerPool, FlatPool } from "./overlay.ts";

/** Returns this node's dynamic addresses in a flat network. `sub` is the Docker network's `--ip-range`. */
export function buildDynamicRangeSets(
  overlay: string,
  { pool, gateway }: DockerPool,
  flat: FlatPool,
  sub: Prefix | undefined,
): readonly RangeSet[] {
  const { block, staticAddresses } = flat;
  if (sub !== undefined && (sub.length > block.length || !contains(sub, block.ip))) {
    throw new NetError("invalid", {
      tried: `allocate an address from ${formatPrefix(sub)}`,
      reason: `this node's dynamic addresses in network ${overlay} are ${formatPrefix(block)}`,
      remedy: "create the Docker network without --ip-range",
    });
  }
  const runs = splitAround(block, [firstAddress(pool), lastAddress(pool), gateway, ...staticAddresses]);
  if (runs.length === 0) throw flatPoolExhaustedError(overlay, flat);
  return completeRangeSets([
    runs.map(({ first, last }) => ({ subnet: pool, gateway, rangeStart: first, rangeEnd: last })),
  ]);
}

export function flatPoolExhaustedError(overlay: string, { block }: FlatPool): NetError {
  return new NetError("exhausted", {
    tried: `allocate an address in network ${overlay}`,
    reason: `all addresses of this node's share, ${formatPrefix(block)}, are in use or reserved`,
    remedy: "run the container on another node, give it a static address, or recreate the network with a larger subnet",
  });
}

/** Throws `invalid` unless the network reserves the address. Other nodes would allocate or misroute any other one. */
export function requireStaticAddress({ name, project }: DockerOverlay, { staticAddresses }: FlatPool, ip: Ip): void {
  if (staticAddresses.some((each) => equalIp(each, ip))) return;
  const list = [...staticAddresses, ip].map(formatIp).join();
  throw new NetError("invalid", {
    tried: `assign ${formatIp(ip)} in network ${name}`,
    reason: "a static address must be reserved in the cluster network first, so that no node allocates it",
    remedy:
      project === undefined
        ? `run \`dcos-net network update ${name} --static ${list}\``
        : "set the address in the Compose file, and run `dcos-net compose prepare` again",
  });
}
