import { DEFAULT_NETWORK } from "../../cluster/allocation/network.ts";
import { findFreeRange, type UsedRange } from "../../cluster/networks/free-range.ts";
import { formatIp, formatPrefix, lastAddress, type Prefix, parsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";

/** The address ranges selected for a new cluster. */
export type ChosenRanges = Readonly<Partial<Record<RangePurpose, Prefix>>>;

/** Prefix lengths to look for, the widest first. */
const LENGTHS = { overlay: [12, 14, 16], pool: [16, 18, 20], endpoints: [20, 22] } as const;
const PURPOSE = { overlay: "containers", pool: "virtual IPs", endpoints: "tunnel endpoints" } as const;

/** Ranges that container runtimes use by default, possibly on another host or only after a later installation. */
const RUNTIME_RANGES: readonly UsedRange[] = Object.entries({
  Docker: ["172.17.0.0/16", "172.18.0.0/15", "172.20.0.0/14", "172.24.0.0/13"],
  "Docker Swarm": ["10.0.0.0/16"],
  // Podman's pools continue to the end of 10.0.0.0/8, but it reaches the rest only after 1,792 networks.
  Podman: ["10.88.0.0/13"],
  nerdctl: ["10.4.0.0/16"],
  "CRI-O": ["10.85.0.0/16"],
}).flatMap(([by, prefixes]) => prefixes.map((text) => ({ prefix: parsePrefix(text), by })));

export type RangePurpose = keyof typeof PURPOSE;

/**
 * Selects free private ranges, except for the purposes that the operator has `configured`. Throws a NetError
 * `exhausted` if no range is free.
 */
export function chooseRanges(used: readonly UsedRange[], configured: readonly RangePurpose[] = []): ChosenRanges {
  const unavailable = [...used, ...RUNTIME_RANGES];
  const chosen: Partial<Record<RangePurpose, Prefix>> = {};
  for (const purpose of (Object.keys(PURPOSE) as RangePurpose[]).filter((each) => !configured.includes(each))) {
    const prefix = findFreeRange(LENGTHS[purpose], unavailable);
    if (prefix === undefined) {
      throw new NetError("exhausted", {
        tried: `find addresses for ${PURPOSE[purpose]}`,
        reason: "this host's routes and the --avoid subnets cover all private ranges",
        remedy:
          "pass fewer subnets to --avoid, or define the ranges in a file and set overlay_network_file to its path (see docs/reference/networks.md#overlay-and-nodes-files)",
      });
    }
    chosen[purpose] = prefix;
    unavailable.push({ prefix, by: PURPOSE[purpose] });
  }
  return chosen;
}

export function describeRanges(ranges: ChosenRanges): string[] {
  return (Object.entries(ranges) as [RangePurpose, Prefix][]).map(
    ([purpose, prefix]) =>
      `${PURPOSE[purpose]} will use ${formatPrefix(prefix)}${purpose === "overlay" ? " on the default network" : ""}`,
  );
}

/** Returns undefined if the operator has configured these ranges. */
export function renderOverlayNetwork({ overlay, endpoints }: ChosenRanges): string | undefined {
  if (overlay === undefined || endpoints === undefined) return undefined;
  const [first, ...others] = DEFAULT_NETWORK.overlays;
  const overlays = [{ ...first, subnet: formatPrefix(overlay) }, ...others];
  return `${JSON.stringify({ ...DEFAULT_NETWORK, vtep_subnet: formatPrefix(endpoints), overlays }, null, 2)}\n`;
}

/** Returns `FIRST-LAST`, as in the setting l4lb_pool. */
export function formatPool(pool: Prefix): string {
  return `${formatIp(pool.ip)}-${formatIp(lastAddress(pool))}`;
}
