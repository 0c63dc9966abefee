import type { Config } from "../../../agent/config/config.ts";
import { parseVipSettings } from "../../../cluster/networks/vip-pools.ts";
import type { VipFact } from "../../../facts/fact.ts";
import type { Snapshot } from "../../../facts/view.ts";
import { parseIp } from "../../../lib/address.ts";
import type { Clock } from "../../../lib/clock.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { TrieMap } from "../../../lib/collections/trie.ts";
import { poolHas } from "../../address.ts";
import type { VipPoolObservations } from "./rules.ts";

/**
 * How long a mismatch must last before it is reported. After the virtual IP pool changes, even a node that uses the new
 * pool keeps its unused address claims for up to a minute.
 */
const GRACE_MS = 90_000;
const MAX_REPORTED = 10;

type Mismatch = NonNullable<VipPoolObservations["poolMismatches"]>[number];

/**
 * Detects nodes whose virtual IP pool differs from this node's pool. The check looks for virtual IPs that other nodes
 * have claimed outside this node's pool.
 */
export class PoolMismatches {
  readonly #clock: Clock;
  readonly #findClaims = memoLast(findClaimsOutsidePools);
  #firstSeen = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  find({ vips, nodes }: Snapshot, config: Config, self: string): Mismatch[] {
    if (config.l4lb === "off") return [];
    const now = this.#clock.monotonic();
    const firstSeen = new Map<string, number>();
    const mismatches: Mismatch[] = [];
    for (const [id, claim] of this.#findClaims(vips, config.l4lb_pool, config.l4lb_pool6)) {
      const node = nodes.get(claim.node);
      // This node already uses the pool, and withdraws its earlier claims.
      if (node?.liveness !== "alive" || claim.node === self) continue;
      const since = this.#firstSeen.get(id) ?? now;
      firstSeen.set(id, since);
      if (now - since >= GRACE_MS) mismatches.push({ ...claim, name: node.fact.body.name });
    }
    this.#firstSeen = firstSeen;
    return mismatches.slice(0, MAX_REPORTED);
  }
}

/** The counter visits only changed claims, so that a cluster without mismatches is not scanned after each change. */
export const createPoolCheck = memoLast((pool4: string, pool6: string) => {
  const { pools } = parseVipSettings({ l4lb_pool: pool4, l4lb_pool6: pool6, l4lb_drain_ms: 0 });
  const isOutside = ({ body }: VipFact): boolean => {
    const ip = parseIp(body.address);
    const range = pools[ip.family];
    return range === undefined || !poolHas(range, ip);
  };
  return { isOutside, countOutside: TrieMap.createCounter(isOutside) };
});

/** Returns one claim for each node and address family. */
function findClaimsOutsidePools(
  vips: Snapshot["vips"],
  pool4: string,
  pool6: string,
): Map<string, Omit<Mismatch, "name">> {
  const { isOutside, countOutside } = createPoolCheck(pool4, pool6);
  const found = new Map<string, Omit<Mismatch, "name">>();
  if (countOutside(vips) === 0) return found;
  for (const { owner, body } of vips.values().filter(isOutside)) {
    const [key, pool] = parseIp(body.address).family === 4 ? ["l4lb_pool", pool4] : ["l4lb_pool6", pool6];
    found.set(`${owner} ${key} ${pool}`, { node: owner, key, address: body.address, pool });
  }
  return found;
}
