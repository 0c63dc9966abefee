import type { Kernel, Operation, Route, Rule } from "../../kernel/kernel.ts";
import { subtract } from "../../kernel/object-keys.ts";
import { CONTAINER_RULE_PRIORITIES, FIRST_INTERFACE_TABLE } from "../../kernel/packet-path/identifiers.ts";
import {
  contains,
  FAMILIES,
  formatIp,
  formatPrefix,
  hostPrefix,
  networkPrefix,
  type Prefix,
} from "../../lib/address.ts";
import { ROUTE_PROTOCOL } from "../table.ts";

/** One of a container's connections to a bridge of its host. */
export interface ContainerPort {
  /** The interface's index in the container. */
  readonly index: number;
  /** The bridge's addresses. */
  readonly gateways: readonly Prefix[];
  /** The destinations that the container must reach through this interface. Earlier ports take precedence. */
  readonly destinations: readonly Prefix[];
}

/** Differs from the metrics of the runtimes' routes, which therefore never collide with these routes. */
const METRIC = 4171;
/** The container controls its addresses, so their number must be bounded. */
const MAX_ADDRESSES = 16;
const EVERYWHERE = {
  4: { ip: { family: 4, value: 0n }, length: 0 },
  6: { ip: { family: 6, value: 0n }, length: 0 },
} as const;

/**
 * Makes a container on several networks send each packet through the interface that has the packet's source address,
 * because address binding drops it on any other interface. An empty `ports` removes the routes and rules.
 */
export function routeContainer(container: Kernel, ports: readonly ContainerPort[]): void {
  const { routes, rules } = computeRouting(container, ports);
  const ownRules = FAMILIES.flatMap((family) => container.rules(family)).filter(
    ({ priority, table }) => priority === CONTAINER_RULE_PRIORITIES.interfaces && table > FIRST_INTERFACE_TABLE,
  );
  const tables = [...new Set(ownRules.map(({ table }) => table))];
  const ownRoutes = [...container.routes(), ...tables.flatMap((table) => container.routes({ table }))].filter(
    ({ protocol, priority }) => protocol === ROUTE_PROTOCOL && priority === METRIC,
  );
  const staleRoutes = subtract(ownRoutes, routes, formatRoute);
  container.apply([
    ...subtract(ownRules, rules, formatRule).map((rule): Operation => ({ do: "rule.delete", rule })),
    ...staleRoutes.map((route): Operation => ({ do: "route.delete", route })),
    ...subtract(routes, ownRoutes, formatRoute).map((route): Operation => ({ do: "route.replace", route })),
    ...subtract(rules, ownRules, formatRule).map((rule): Operation => ({ do: "rule.add", rule })),
  ]);
}

function computeRouting(container: Kernel, ports: readonly ContainerPort[]): { routes: Route[]; rules: Rule[] } {
  const routes = new Map<string, Route>();
  const rules: Rule[] = [];
  const addRoute = (route: Route): void => {
    const key = `${route.table} ${formatPrefix(route.dst)}`;
    if (!routes.has(key)) routes.set(key, { ...route, priority: METRIC, protocol: ROUTE_PROTOCOL });
  };
  for (const { index, gateways, destinations } of ports) {
    const link = container.linkAt(index);
    if (link?.up !== true) continue;
    const [dev, table] = [link.name, FIRST_INTERFACE_TABLE + index];
    const addresses = container.addresses(dev).filter(({ scope }) => scope === "global");
    for (const { address } of addresses.slice(0, MAX_ADDRESSES)) {
      const gateway = gateways.find(({ ip }) => contains(address, ip))?.ip;
      if (gateway === undefined) continue;
      const { family } = gateway;
      addRoute({ dst: networkPrefix(address), dev, table });
      addRoute({ dst: EVERYWHERE[family], gateway, dev, table });
      for (const dst of destinations) if (dst.ip.family === family) addRoute({ dst, gateway, dev });
      rules.push({ family, from: hostPrefix(address.ip), table, priority: CONTAINER_RULE_PRIORITIES.interfaces });
    }
  }
  return { routes: [...routes.values()], rules };
}

function formatRoute({ dst, gateway, dev, table = 0 }: Route): string {
  return `${formatPrefix(dst)} ${gateway && formatIp(gateway)} ${dev} ${table > FIRST_INTERFACE_TABLE ? table : "main"}`;
}

function formatRule({ from, table }: Rule): string {
  return `${from && formatPrefix(from)} ${table}`;
}
