import { DEFAULT_NETWORK } from "../../cluster/allocation/network.ts";
import { findFreeRange, type UsedRange } from "../../cluster/networks/free-range.ts";
import { formatIp, formatPrefix, lastAddress, overlaps, type Prefix, parsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { SCHEMA } from "../features.ts";

/** The address ranges selected for a new cluster. */
export interface ChosenRanges {
  readonly overlay: Prefix;
  readonly endpoints: Prefix;
  /** `FIRST-LAST`, in the format of the l4lb_pool setting. */
  readonly pool: string;
  /** One explanation for each default range that was replaced. */
  readonly reasons: readonly string[];
}

/** Prefix lengths to look for, the widest first. */
const LENGTHS = { overlay: [12, 14, 16], pool: [16, 18, 20], endpoints: [20, 22] } as const;
const DEFAULT_RANGES = {
  overlay: parsePrefix(DEFAULT_NETWORK.overlays[0].subnet),
  pool: parsePrefix("11.0.0.0/8"),
  endpoints: parsePrefix(DEFAULT_NETWORK.vtep_subnet),
} as const;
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
 * Returns the default ranges, but replaces each default that is in use with a free private range. `isPrivate` replaces
 * all of them. The purposes in `configured` keep their defaults, because the operator's settings override them. Throws
 * a NetError `exhausted` if no range is free.
 */
export function chooseRanges(
  used: readonly UsedRange[],
  isPrivate = false,
  configured: readonly RangePurpose[] = [],
): ChosenRanges {
  const unavailable = [...used, ...(isPrivate ? RUNTIME_RANGES : [])];
  const reasons: string[] = [];
  const choose = (purpose: RangePurpose): Prefix => {
    const builtIn = DEFAULT_RANGES[purpose];
    if (configured.includes(purpose)) return builtIn;
    const conflict = unavailable.find(({ prefix }) => overlaps(prefix, builtIn));
    const chosen = conflict === undefined && !isPrivate ? builtIn : findFreeRange(LENGTHS[purpose], unavailable);
    if (chosen === undefined) {
      throw new NetError("exhausted", {
        tried: `find addresses for ${PURPOSE[purpose]}`,
        said: "this host's routes and the --avoid subnets cover all private ranges",
        remedy:
          "pass fewer subnets to --avoid, or define the ranges in a file and set overlay_network_file to its path (see docs/reference/networks.md#overlay-and-nodes-files)",
      });
    }
    const choice = `${PURPOSE[purpose]} will use ${formatPrefix(chosen)}`;
    if (isPrivate) reasons.push(purpose === "overlay" ? `${choice} on the default network` : choice);
    else if (conflict !== undefined)
      reasons.push(`${choice}, because ${formatPrefix(builtIn)} is used by ${conflict.by}`);
    unavailable.push({ prefix: chosen, by: PURPOSE[purpose] });
    return chosen;
  };
  const [overlay, pool, endpoints] = [choose("overlay"), choose("pool"), choose("endpoints")];
  return { overlay, endpoints, pool: formatPool(pool), reasons };
}

/** Returns the overlay configuration for these ranges, or undefined if it equals the built-in default. */
export function renderOverlayNetwork({ overlay, endpoints }: ChosenRanges): string | undefined {
  const [builtIn, ...others] = DEFAULT_NETWORK.overlays;
  const [subnet, vtep_subnet] = [formatPrefix(overlay), formatPrefix(endpoints)];
  if (subnet === builtIn.subnet && vtep_subnet === DEFAULT_NETWORK.vtep_subnet) return undefined;
  const network = { ...DEFAULT_NETWORK, vtep_subnet, overlays: [{ ...builtIn, subnet }, ...others] };
  return `${JSON.stringify(network, null, 2)}\n`;
}

function formatPool(pool: Prefix): string {
  if (formatPrefix(pool) === formatPrefix(DEFAULT_RANGES.pool)) return SCHEMA.l4lb_pool.fallback;
  return `${formatIp(pool.ip)}-${formatIp(lastAddress(pool))}`;
}
