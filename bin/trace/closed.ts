import type { NetworkSpec } from "../../api/networks.ts";
import { lookUpRoutes } from "../../kernel/route-lookup.ts";
import { contains, equalIp, formatIp, type Ip, parsePrefix } from "../../lib/address.ts";
import type { TraceOrigin } from "./origin.ts";
import type { Reason, TraceContext } from "./reasons.ts";

/** A direct connection from a container. */
export interface Connection {
  readonly from: Ip;
  readonly to: Ip;
  /** True if `to` is an address of the container's host. */
  readonly isToHost: boolean;
}

/** Explains why a restricted network blocks the origin's direct connections to `to`, if one does. */
export function diagnoseClosedNetwork(context: TraceContext, origin: TraceOrigin, to: Ip): Reason | undefined {
  const connection = describeConnection(context, origin, to);
  return connection && explainBlock(context.networks, connection);
}

/** Explains why an isolated overlay keeps the origin from using `backend`, an unshared backend of a virtual IP. */
export function diagnoseUnsharedBackend(context: TraceContext, origin: TraceOrigin, backend: Ip): Reason | undefined {
  const connection = describeConnection(context, origin, backend);
  return connection && explainUnshared(context.networks, connection);
}

/** Returns undefined if the origin is the host, which can connect to all networks. */
function describeConnection(context: TraceContext, origin: TraceOrigin, to: Ip): Connection | undefined {
  const isHostAddress = (ip: Ip) => context.kernel.addresses().some(({ address }) => equalIp(address.ip, ip));
  const from = findSource(origin, to);
  return from === undefined || isHostAddress(from) ? undefined : { from, to, isToHost: isHostAddress(to) };
}

function findNetwork(networks: readonly NetworkSpec[], ip: Ip): NetworkSpec | undefined {
  return networks.find(({ subnet, subnet6 }) => {
    const range = ip.family === 4 ? subnet : subnet6;
    return range !== undefined && contains(parsePrefix(range), ip);
  });
}

/** Applies the rules of overlay/isolated.ts to a connection that a virtual IP has sent to an unshared backend. */
export function explainUnshared(
  networks: readonly NetworkSpec[],
  { from, to, isToHost }: Connection,
): Reason | undefined {
  const target = findNetwork(networks, to);
  if (isToHost || target?.isolated !== true || target === findNetwork(networks, from)) return undefined;
  return {
    cause: `backend ${formatIp(to)} is on isolated network ${target.name} and is not shared with other networks`,
    remedy: `set the label L4LB_SHARED=true on the backend's task, or attach the client to network ${target.name}`,
  };
}

/** Applies the rules of overlay/closed.ts and overlay/isolated.ts to a direct connection. */
export function explainBlock(networks: readonly NetworkSpec[], { from, to, isToHost }: Connection): Reason | undefined {
  const [source, target] = [from, to].map((ip) => findNetwork(networks, ip));
  const address = formatIp(to);
  if (target !== undefined && !isToHost) {
    const restricted = [target, source].find((network) => network?.closed === true || network?.isolated === true);
    if (restricted === undefined || source === target) return undefined;
    const client = source === undefined ? `address ${formatIp(from)}` : `network ${source.name}`;
    const vip = target.isolated === true ? "a virtual IP with the label L4LB_SHARED=true" : "a virtual IP";
    return {
      cause: `network ${restricted.name} is ${restricted.isolated === true ? "isolated" : "closed"}, which blocks direct connections from ${client} to ${address} on network ${target.name}`,
      remedy: `attach the client to network ${target.name}, or connect through ${source?.isolated === true ? "" : "a published port or "}${vip}`,
    };
  }
  if (source?.isolated === true) {
    const exceptions = isToHost ? ", except for DNS and published ports" : "";
    return {
      cause: `network ${source.name} is isolated, so its containers cannot connect to ${address}${exceptions}`,
      remedy: "connect through a virtual IP, or attach the container to a second network that is not isolated",
    };
  }
  if (source?.internal !== true) return undefined;
  return {
    cause: `network ${source.name} is internal, so its containers cannot connect to ${address}`,
    remedy: "attach the container to a second network that is not internal",
  };
}

/** Returns the origin's address on the interface that leads to `to`. Without a route, any interface qualifies. */
function findSource({ kernel }: TraceOrigin, to: Ip): Ip | undefined {
  const [route] = kernel.enter(() => lookUpRoutes([{ to }]));
  const dev = route && kernel.linkAt(route.link)?.name;
  return kernel.addresses(dev).find(({ scope, address }) => scope === "global" && address.ip.family === to.family)
    ?.address.ip;
}
