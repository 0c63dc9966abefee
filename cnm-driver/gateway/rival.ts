import type { Kernel, Route } from "../../kernel/kernel.ts";
import { CONTAINER_RULE_PRIORITIES, RIVAL_TABLE } from "../../kernel/packet-path/identifiers.ts";
import { type Family, hostPrefix, type Ip } from "../../lib/address.ts";
import { compareText } from "../../lib/text/compare.ts";
import type { EngineEndpoint } from "../engine.ts";

// Docker gives the default route to any network that provides a gateway, because the driver provides none. Such a
// route is a rival. It stays first only if Docker would also prefer its network to a bridge in place of the driver's.

const DOCKER_METRIC = { 4: 0, 6: 1024 } as const;
/** Higher than the driver's metrics. The route takes effect again if the driver's networks are disconnected. */
const DEMOTED_METRIC = { 4: 200, 6: 1200 } as const;

/** The properties by which Docker orders a container's networks. */
export interface Candidate extends Pick<EngineEndpoint, "network" | "priority" | "hasIpv6"> {
  readonly isInternal?: boolean;
}

/** Follows `Endpoint.Less` in Docker's libnetwork. */
export function precedes(own: Candidate, rival: Candidate): boolean {
  if (rival.isInternal === true) return true;
  const order = rival.priority - own.priority || Number(rival.hasIpv6) - Number(own.hasIpv6);
  return (order || compareText(own.network, rival.network)) < 0;
}

export function isRival({ dst, gateway, priority }: Route): boolean {
  const metric = DOCKER_METRIC[dst.ip.family];
  return dst.length === 0 && gateway !== undefined && (priority ?? metric) === metric;
}

/** Returns the container's IPv4 address on the network whose default route is demoted, unless another rival exists. */
export function findDemotedAddress(container: Kernel): Ip | undefined {
  const routes = container.routes({ family: 4 });
  const dev = routes.find(({ dst, priority }) => dst.length === 0 && priority === DEMOTED_METRIC[4])?.dev;
  return dev === undefined || routes.some(isRival) ? undefined : findAddress(container, dev, 4);
}

/** Puts the link's default route behind the driver's. Connections that have started on the link continue there. */
export function demoteRival(container: Kernel, dev: string, family: Family): void {
  const own = container.routes({ family }).filter((route) => route.dev === dev);
  const [route, address] = [own.find(isRival), findAddress(container, dev, family)];
  if (route === undefined || address === undefined) return;
  const earlier = container.rules(family).filter(({ table }) => table === RIVAL_TABLE);
  container.apply([
    ...earlier.map((rule) => ({ do: "rule.delete", rule }) as const),
    ...own.map((each) => ({ do: "route.replace", route: { ...each, table: RIVAL_TABLE } }) as const),
    {
      do: "rule.add",
      rule: { family, from: hostPrefix(address), table: RIVAL_TABLE, priority: CONTAINER_RULE_PRIORITIES.gatewayRival },
    },
    { do: "route.replace", route: { ...route, priority: DEMOTED_METRIC[family] } },
    { do: "route.delete", route },
  ]);
}

/** The kernel lists global addresses before link-local ones. */
function findAddress(container: Kernel, dev: string, family: Family): Ip | undefined {
  return container.addresses(dev).find(({ address }) => address.ip.family === family)?.address.ip;
}
