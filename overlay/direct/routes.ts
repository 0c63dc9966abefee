import { bridgeName } from "../../cluster/networks/subnet.ts";
import type { Kernel, Operation, Route, Rule } from "../../kernel/kernel.ts";
import { ipKey, routeKey, ruleKey, subtract } from "../../kernel/object-keys.ts";
import { DIRECT_TABLE, RULE_PRIORITIES } from "../../kernel/packet-path/identifiers.ts";
import { halves, hostPrefix, offsetIp } from "../../lib/address.ts";
import { KERNEL_PROTOCOL, ROUTE_PROTOCOL } from "../table.ts";
import type { DirectPath } from "./paths.ts";
import { type DirectRange, needsProbeRoute } from "./ranges.ts";

// Direct routes only override the tunnel's routes, which stay in the main table. Whatever removes a direct route
// therefore returns its traffic to the tunnel.

const OWN = { table: DIRECT_TABLE, protocol: ROUTE_PROTOCOL } as const;

export interface DirectObjects {
  readonly rules: readonly Rule[];
  readonly routes: readonly Route[];
}

export const NO_OBJECTS: DirectObjects = { rules: [], routes: [] };

/**
 * Selects the packets that local containers send within their own network. Host processes, other networks and
 * forwarded packets of other nodes stay in the tunnel, because their source address or their masquerading depends on
 * the outgoing link.
 */
export function buildRangeObjects(direct: DirectRange): DirectObjects {
  const { network, range, subnet, probe } = direct;
  // systemd-networkd deletes the rules that it did not create, unless their protocol is `kernel`.
  const common = {
    family: probe.family,
    table: DIRECT_TABLE,
    priority: RULE_PRIORITIES.direct,
    protocol: KERNEL_PROTOCOL,
  };
  const [cni, docker] = [bridgeName("m", network), bridgeName("d", network)];
  const rules = [cni, docker].map((incoming): Rule => ({ ...common, from: subnet, to: range, incoming }));
  if (!needsProbeRoute(direct)) return { rules, routes: [] };
  const dst = hostPrefix(probe);
  return { rules: [...rules, { ...common, to: dst }], routes: [{ ...OWN, dst, dev: cni }] };
}

/**
 * The probes always take the direct path, and the containers only if `isUsed`. The peer's gateways are addresses of
 * the host, whose firewall admits containers only from the tunnel.
 */
export function buildPathRoutes({ subnet, probe, dev, nextHop }: DirectPath, isUsed: boolean): Route[] {
  const via = { ...OWN, dev, gateway: nextHop };
  const gateways = halves(subnet).flatMap(({ ip }) => offsetIp(ip, 1) ?? []);
  return [
    ...gateways.map((ip): Route => ({ ...OWN, dst: hostPrefix(ip), throws: true })),
    { ...via, dst: hostPrefix(probe) },
    ...(isUsed ? [{ ...via, dst: subnet }] : []),
  ];
}

export function readDirectObjects(kernel: Kernel): DirectObjects {
  const hasIpv6 = kernel.sysctl("net/ipv6/conf/all/forwarding") !== undefined;
  const rules = [...kernel.rules(4), ...(hasIpv6 ? kernel.rules(6) : [])];
  const routes = [false, true].flatMap((throws) => kernel.routes({ table: DIRECT_TABLE, throws }));
  return {
    rules: rules.filter(({ table, priority }) => table === DIRECT_TABLE && priority === RULE_PRIORITIES.direct),
    routes: routes.filter(({ protocol }) => protocol === ROUTE_PROTOCOL),
  };
}

/** Returns the changes from `found` to `desired`. Deletions come first, because they end the use of a broken path. */
export function planDirectObjects(desired: DirectObjects, found: DirectObjects): Operation[] {
  return [
    ...subtract(found.rules, desired.rules, identifyRule).map((rule) => ({ do: "rule.delete", rule }) as const),
    ...subtract(found.routes, desired.routes, identifyRoute).map((route) => ({ do: "route.delete", route }) as const),
    ...subtract(desired.routes, found.routes, identifyRoute).map((route) => ({ do: "route.add", route }) as const),
    ...subtract(desired.rules, found.rules, identifyRule).map((rule) => ({ do: "rule.add", rule }) as const),
  ];
}

function identifyRule(rule: Rule): string {
  return `${ruleKey(rule)} ${rule.incoming}`;
}

function identifyRoute(route: Route): string {
  return `${routeKey(route)} ${route.dev} ${route.gateway && ipKey(route.gateway)}`;
}
