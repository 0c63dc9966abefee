import { HOST_BINDING } from "../../cnm-driver/network-options.ts";
import type { NetworkSpec } from "../../overlay/api/networks.ts";
import { type ComposeModel, listServiceNetworks } from "./model.ts";
import type { PlannedNetwork } from "./plan.ts";

/** Warns about each of this host's services whose ports Docker cannot report, because the driver is its gateway. */
export function findPortLimits(
  model: ComposeModel,
  planned: readonly PlannedNetwork[],
  existing: readonly NetworkSpec[],
  here?: readonly string[],
): string[] {
  const findCause = (key: string): string[] => {
    const { name = key, driver, external, internal, driver_opts: options } = model.networks[key] ?? {};
    if (planned.some((network) => network.key === key)) {
      const isBound = internal !== true && String(options?.[HOST_BINDING] ?? "0.0.0.0") !== "0.0.0.0";
      return isBound ? [`network ${key} sets host_binding_ipv4`] : [];
    }
    const shared = external === true ? existing.find((network) => network.name === name) : undefined;
    const isOwnGateway =
      driver === "dcos" || (shared !== undefined && shared.project === undefined && !shared.internal);
    return isOwnGateway ? [`network ${key} belongs to no prepared project`] : [];
  };
  return Object.entries(model.services).flatMap(([name, service]) => {
    const { ports = [], expose = [] } = service;
    const [cause] = listServiceNetworks(service).flatMap(findCause);
    if (cause === undefined || ports.length + expose.length === 0 || here?.includes(name) === false) return [];
    const ipv6 = ports.length > 0 ? ", and IPv6 clients reach them only if the network has IPv6" : "";
    return `Docker and Traefik do not see the ports of service ${name}${ipv6}, because ${cause}`;
  });
}
