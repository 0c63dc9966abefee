import { HOST_BINDING } from "../../cnm-driver/network-options.ts";
import type { NetworkSpec } from "../../overlay/api/networks.ts";
import type { LocalEngine } from "./engine.ts";
import { type ComposeModel, listServiceNetworks } from "./model.ts";
import type { PlannedNetwork } from "./plan.ts";

/** The API version of Docker 25, in which an internal bridge has no gateway. */
const INTERNAL_WITHOUT_GATEWAY = 1.44;

export interface PortLimitInput {
  readonly model: ComposeModel;
  readonly planned: readonly PlannedNetwork[];
  readonly existing: readonly NetworkSpec[];
  /** Undefined if Docker is unavailable. */
  readonly engine: LocalEngine | undefined;
  readonly here?: readonly string[] | undefined;
}

/** Warns about each of this host's services whose ports Docker cannot report, because no bridge is its gateway. */
export function findPortLimits(input: PortLimitInput): string[] {
  const { model, planned, here } = input;
  return Object.entries(model.services).flatMap(([name, service]) => {
    const { ports = [], expose = [] } = service;
    if (ports.length + expose.length === 0 || here?.includes(name) === false) return [];
    const keys = listServiceNetworks(service);
    const [cause] = keys.flatMap((key) => findOwnGateway(input, key));
    if (cause !== undefined)
      return describeLimit(name, ports.length > 0 ? "reach them only if the network has IPv6" : undefined, cause);
    const own = planned.filter(({ key, internal }) => keys.includes(key) && !internal);
    const [other] = own.length === 0 ? [] : keys.flatMap((key) => findGatewayWithoutPorts(input, key));
    const lacksIpv6 = ports.length > 0 && !own.some(({ ipv6 }) => ipv6);
    return other === undefined ? [] : describeLimit(name, lacksIpv6 ? "do not reach them" : undefined, other);
  });
}

function describeLimit(service: string, ipv6Clients: string | undefined, cause: string): string {
  const ipv6 = ipv6Clients === undefined ? "" : `, and IPv6 clients ${ipv6Clients}`;
  return `Docker and Traefik do not see the ports of service ${service}${ipv6}, because ${cause}`;
}

/** Returns the reason if the dcos driver provides a gateway on the network. */
function findOwnGateway({ model, planned, existing, engine }: PortLimitInput, key: string): string[] {
  const { name = key, driver, external, internal, driver_opts: options } = model.networks[key] ?? {};
  if (driver === "dcos" || planned.some((network) => network.key === key)) {
    const isBound = internal !== true && String(options?.[HOST_BINDING] ?? "0.0.0.0") !== "0.0.0.0";
    return isBound ? [`network ${key} sets host_binding_ipv4`] : [];
  }
  // A bridge with the same name keeps the agent from creating the cluster network in Docker.
  if (external === true && engine?.networks.some((each) => each.name === name && each.driver !== "dcos")) return [];
  const shared = external === true ? existing.find((network) => network.name === name) : undefined;
  const isOwnGateway = shared !== undefined && !shared.internal && (!shared.closed || shared.subnet === undefined);
  return isOwnGateway ? [`network ${shared.name} ${shared.closed ? "has only IPv6" : "is not closed"}`] : [];
}

/** Returns the reason if another driver provides a gateway on the network, but publishes no ports. */
function findGatewayWithoutPorts({ model, planned, engine }: PortLimitInput, key: string): string[] {
  if (planned.some((network) => network.key === key)) return [];
  const { name = key, external, ...definition } = model.networks[key] ?? {};
  const found = external === true ? engine?.networks.find((network) => network.name === name) : definition;
  const { driver = "bridge", internal = false } = found ?? {};
  if (!internal) return driver === "macvlan" || driver === "ipvlan" ? [`network ${key} uses the ${driver} driver`] : [];
  const hasGateway = driver === "bridge" && Number(engine?.apiVersion) < INTERNAL_WITHOUT_GATEWAY;
  return hasGateway ? [`network ${key} is an internal bridge, and Docker is older than release 25`] : [];
}
