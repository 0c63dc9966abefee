import type { Kernel, Operation, Route, Rule } from "../kernel/kernel.ts";
import { contains, type Family, formatPrefix, hostPrefix, type Prefix } from "../lib/address.ts";
import { VIP_DEVICE, VIP_ROUTE_PROTOCOL } from "../lib/dcos-names.ts";
import { FENCE_TABLE, prepareVipDevice } from "./dataplanes/vip-device.ts";
import type { ServiceKey } from "./service.ts";

// A packet that no data plane has translated would follow the default route in plaintext. The fence routes it to the
// virtual IP device instead, which discards it. Unlike nftables rules, routes survive a ruleset flush. An unreachable
// route would also refuse the host's own clients, because the kernel routes their packets before it translates them.

/** Follows the rules of the `ipvs` data plane. */
const PRIORITY = 173;
/** RTPROT_KERNEL. systemd-networkd deletes rules that have any other origin. */
const RULE_PROTOCOL = 2;

export interface Fence {
  readonly routes: readonly Route[];
  readonly rules: readonly Rule[];
}

export interface FenceScope {
  readonly pools: readonly Prefix[];
  /** False if the data plane routes the addresses in the pools itself. */
  readonly coversPools: boolean;
  /** False if the kernel's rules cannot match a port. */
  readonly coversPorts: boolean;
}

export const NO_FENCE: Fence = { routes: [], rules: [] };

/** Outside the pools, an address can belong to a real host, so the fence covers only the ports of its services. */
export function planFence(services: Iterable<ServiceKey>, { pools, coversPools, coversPorts }: FenceScope): Fence {
  const routes = new Map<string, Route>();
  const rules = new Map<string, Rule>();
  for (const { ip, protocol, port } of services) {
    const pool = pools.find((range) => contains(range, ip));
    if (!(pool === undefined ? coversPorts : coversPools)) continue;
    const route: Route = { dst: hostPrefix(ip), dev: VIP_DEVICE, table: FENCE_TABLE, protocol: VIP_ROUTE_PROTOCOL };
    const selector = pool === undefined ? { to: route.dst, toPort: { protocol, port } } : { to: pool };
    const rule: Rule = {
      ...selector,
      family: ip.family,
      table: FENCE_TABLE,
      priority: PRIORITY,
      protocol: RULE_PROTOCOL,
    };
    routes.set(identifyRoute(route), route);
    rules.set(identifyRule(rule), rule);
  }
  return { routes: [...routes.values()], rules: [...rules.values()] };
}

export function readFence(kernel: Kernel): Fence {
  const rules = listFamilies(kernel).flatMap((family) => kernel.rules(family));
  return {
    routes: kernel.routes({ table: FENCE_TABLE }).filter(({ protocol }) => protocol === VIP_ROUTE_PROTOCOL),
    rules: rules.filter(({ table, priority }) => table === FENCE_TABLE && priority === PRIORITY),
  };
}

/**
 * Adds the missing objects, and deletes each unwanted one if `mayRemove` accepts its ID, which is the same in every
 * call. Returns true if anything changed.
 */
export function applyFence(kernel: Kernel, wanted: Fence, mayRemove: (id: string) => boolean): boolean {
  if (wanted.routes.length > 0) prepareVipDevice(kernel);
  const present = readFence(kernel);
  const families = listFamilies(kernel);
  const missing = subtract(wanted, present);
  const obsolete = select(subtract(present, wanted), mayRemove);
  const operations: Operation[] = [
    ...obsolete.rules.map((rule): Operation => ({ do: "rule.delete", rule })),
    ...obsolete.routes.map((route): Operation => ({ do: "route.delete", route })),
    ...missing.routes.flatMap((route): Operation[] =>
      families.includes(route.dst.ip.family) ? [{ do: "route.replace", route }] : [],
    ),
    ...missing.rules.flatMap((rule): Operation[] => (families.includes(rule.family) ? [{ do: "rule.add", rule }] : [])),
  ];
  if (operations.length === 0) return false;
  for (const error of kernel.attempt(operations)) if (error !== undefined) throw error;
  return true;
}

function subtract(fence: Fence, other: Fence): Fence {
  const ids = new Set([...other.routes.map(identifyRoute), ...other.rules.map(identifyRule)]);
  return select(fence, (id) => !ids.has(id));
}

function select(fence: Fence, accepts: (id: string) => boolean): Fence {
  return {
    routes: fence.routes.filter((route) => accepts(identifyRoute(route))),
    rules: fence.rules.filter((rule) => accepts(identifyRule(rule))),
  };
}

function identifyRoute({ dst, dev }: Route): string {
  return `${formatPrefix(dst)} ${dev}`;
}

function identifyRule({ family, to, toPort }: Rule): string {
  return `${family} ${to && formatPrefix(to)} ${toPort?.protocol} ${toPort?.port}`;
}

function listFamilies(kernel: Kernel): Family[] {
  return kernel.sysctl("net/ipv6/conf/all/forwarding") === undefined ? [4] : [4, 6];
}
