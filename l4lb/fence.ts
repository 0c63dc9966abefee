import type { Kernel, Operation, Route, Rule } from "../kernel/kernel.ts";
import { FENCE_TABLE, RULE_PRIORITIES } from "../kernel/packet-path/identifiers.ts";
import {
  compareIp,
  contains,
  type Family,
  formatIp,
  formatPrefix,
  hostPrefix,
  type Ip,
  lastAddress,
  type Prefix,
  prefixesBetween,
} from "../lib/address.ts";
import { VIP_DEVICE, VIP_ROUTE_PROTOCOL } from "../lib/dcos/names.ts";
import { prepareVipDevice } from "./dataplanes/vip-device.ts";
import type { VipRow } from "./row.ts";

// A packet that no data plane has translated would follow the default route in plaintext. The fence routes it to the
// virtual IP device instead, which discards it. Unlike nftables rules, routes survive a ruleset flush. An unreachable
// route would also refuse the host's own clients, because the kernel routes their packets before it translates them.
// The fence covers whole pools, because a client keeps sending to a name's address for as long as the service is down.

const PRIORITY = RULE_PRIORITIES.fence;
/** RTPROT_KERNEL. systemd-networkd deletes rules that have any other origin. */
const RULE_PROTOCOL = 2;
/** The metric of the fence's routes. A route with another metric is replaced. */
const METRIC = 2048;

export interface Fence {
  readonly routes: readonly Route[];
  readonly rules: readonly Rule[];
}

export interface FenceScope {
  readonly pools: readonly Prefix[];
  /** The ranges of real hosts. Within a pool, the fence covers only those of their addresses that have a service. */
  readonly exempt: readonly Prefix[];
  /** False if the kernel's rules cannot match a port. */
  readonly coversPorts: boolean;
}

/** An object has the same ID in every call. `route` is omitted for a rule. */
type ObjectFilter = (id: string, route?: Route) => boolean;

export const NO_FENCE: Fence = { routes: [], rules: [] };

/** Outside the pools, an address can belong to a real host, so the fence covers only the ports of its services. */
export function planFence(rows: Iterable<VipRow>, { pools, exempt, coversPorts }: FenceScope): Fence {
  const routes = new Map<string, Route>();
  const rules = new Map<string, Rule>();
  const addRoute = (dst: Prefix): void => {
    const route = { dst, dev: VIP_DEVICE, table: FENCE_TABLE, protocol: VIP_ROUTE_PROTOCOL, priority: METRIC };
    routes.set(identifyRoute(route), route);
  };
  const addRule = (to: Prefix, selector: Pick<Rule, "toPort"> = {}): void => {
    const { family } = to.ip;
    const rule: Rule = { ...selector, to, family, table: FENCE_TABLE, priority: PRIORITY, protocol: RULE_PROTOCOL };
    rules.set(identifyRule(rule), rule);
  };
  for (const pool of pools) {
    addRule(pool);
    for (const part of excludeRanges(pool, selectWithin([pool], exempt))) addRoute(part);
  }
  const isExempt = createRangeCheck(selectWithin(pools, exempt));
  for (const { service } of rows) {
    const { ip, protocol, port } = service;
    const isInPool = pools.some((pool) => contains(pool, ip));
    if (isInPool ? isExempt(ip) : coversPorts) addRoute(hostPrefix(ip));
    if (!isInPool && coversPorts) addRule(hostPrefix(ip), { toPort: { protocol, port } });
  }
  return { routes: [...routes.values()], rules: [...rules.values()] };
}

/** Returns the ranges that lie within a pool. A wider range, such as the default route, shows no host in the pool. */
export function selectWithin(pools: readonly Prefix[], ranges: readonly Prefix[]): Prefix[] {
  return ranges.filter(({ ip, length }) => pools.some((pool) => length >= pool.length && contains(pool, ip)));
}

/** Returns the destinations of the main table's routes, other than those of virtual IPs. */
export function listRoutedRanges(kernel: Kernel): Prefix[] {
  return kernel
    .routes({ exceptProtocol: VIP_ROUTE_PROTOCOL })
    .flatMap(({ dst, dev }) => (dev === VIP_DEVICE ? [] : dst));
}

/** Returns the prefixes that cover the rest of the pool. Each range must lie within the pool. */
function excludeRanges(pool: Prefix, ranges: readonly Prefix[]): Prefix[] {
  const { family } = pool.ip;
  const parts: Prefix[] = [];
  let next = pool.ip.value;
  for (const range of ranges.toSorted((a, b) => compareIp(a.ip, b.ip))) {
    parts.push(...prefixesBetween({ family, value: next }, { family, value: range.ip.value - 1n }));
    const end = lastAddress(range).value + 1n;
    if (end > next) next = end;
  }
  return [...parts, ...prefixesBetween({ family, value: next }, lastAddress(pool))];
}

/** Looks up single addresses in a set, because every node of the cluster can be one. */
function createRangeCheck(ranges: readonly Prefix[]): (ip: Ip) => boolean {
  const networks = ranges.filter(({ ip, length }) => length < hostPrefix(ip).length);
  const addresses = new Set(ranges.map(({ ip }) => formatIp(ip)));
  return (ip) => ranges.length > 0 && (addresses.has(formatIp(ip)) || networks.some((range) => contains(range, ip)));
}

export function readFence(kernel: Kernel): Fence {
  const routes = kernel.routes({ table: FENCE_TABLE }).filter(({ protocol }) => protocol === VIP_ROUTE_PROTOCOL);
  return { routes, rules: readRules(kernel) };
}

function readRules(kernel: Kernel): Rule[] {
  const rules = listFamilies(kernel).flatMap((family) => kernel.rules(family));
  return rules.filter(({ table, priority }) => table === FENCE_TABLE && priority === PRIORITY);
}

/** Adds the missing objects, and deletes the unwanted ones that `mayRemove` accepts. Returns true after a change. */
export function applyFence(kernel: Kernel, wanted: Fence, mayRemove: ObjectFilter): boolean {
  if (wanted.routes.length > 0) prepareVipDevice(kernel);
  const present = readFence(kernel);
  return changeFence(kernel, subtract(wanted, present), select(subtract(present, wanted), mayRemove));
}

/** Adds objects first, so that an address stays covered while a route is split. */
function changeFence(kernel: Kernel, missing: Fence, obsolete: Fence): boolean {
  const families = listFamilies(kernel);
  const operations: Operation[] = [
    ...missing.routes.flatMap((route): Operation[] =>
      families.includes(route.dst.ip.family) ? [{ do: "route.replace", route }] : [],
    ),
    ...missing.rules.flatMap((rule): Operation[] => (families.includes(rule.family) ? [{ do: "rule.add", rule }] : [])),
    ...obsolete.rules.map((rule): Operation => ({ do: "rule.delete", rule })),
    ...obsolete.routes.map((route): Operation => ({ do: "route.delete", route })),
  ];
  if (operations.length === 0) return false;
  for (const error of kernel.attempt(operations)) if (error !== undefined) throw error;
  return true;
}

function subtract(fence: Fence, other: Fence): Fence {
  const ids = new Set([...other.routes.map(identifyRoute), ...other.rules.map(identifyRule)]);
  return select(fence, (id) => !ids.has(id));
}

function select(fence: Fence, accepts: ObjectFilter): Fence {
  return {
    routes: fence.routes.filter((route) => accepts(identifyRoute(route), route)),
    rules: fence.rules.filter((rule) => accepts(identifyRule(rule))),
  };
}

function identifyRoute(route: Route): string {
  return `${formatPrefix(route.dst)} ${route.dev} ${route.priority}`;
}

function identifyRule({ family, to, toPort }: Rule): string {
  return `${family} ${to && formatPrefix(to)} ${toPort?.protocol} ${toPort?.port}`;
}

function listFamilies(kernel: Kernel): Family[] {
  return kernel.sysctl("net/ipv6/conf/all/forwarding") === undefined ? [4] : [4, 6];
}
