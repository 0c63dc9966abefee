import type { NetworkSpec } from "../../api/networks.ts";
import { contains, equalIp, formatIp, type Ip, parsePrefix } from "../../lib/address.ts";
import { findSource, type TraceOrigin } from "./origin.ts";
import type { Reason, TraceContext } from "./reasons.ts";

/** A direct connection from a container. */
export interface Connection {
  readonly from: Ip;
  readonly to: Ip;
  /** True if `to` is an address of the container's host. */
  readonly isToHost: boolean;
}

/** Explains why a closed or internal network blocks the origin's direct connections to `to`, if one does. */
export function diagnoseClosedNetwork(context: TraceContext, origin: TraceOrigin, to: Ip): Reason | undefined {
  const isHostAddress = (ip: Ip) => context.kernel.addresses().some(({ address }) => equalIp(address.ip, ip));
  const from = findSource(origin, to);
  if (from === undefined || isHostAddress(from)) return undefined;
  return explainBlock(context.networks, { from, to, isToHost: isHostAddress(to) });
}

/** Applies the rules of overlay/closed.ts to a connection. */
export function explainBlock(networks: readonly NetworkSpec[], { from, to, isToHost }: Connection): Reason | undefined {
  const [source, target] = [from, to].map((ip) =>
    networks.find(({ subnet, subnet6 }) => {
      const range = ip.family === 4 ? subnet : subnet6;
      return range !== undefined && contains(parsePrefix(range), ip);
    }),
  );
  const address = formatIp(to);
  if (target !== undefined && !isToHost) {
    const closed = [target, source].find((network) => network?.closed === true);
    if (closed === undefined || source === target) return undefined;
    const client = source === undefined ? `address ${formatIp(from)}` : `network ${source.name}`;
    return {
      cause: `network ${closed.name} is closed, which blocks direct connections from ${client} to ${address} on network ${target.name}`,
      remedy: `attach the client to network ${target.name}, or connect through a published port or a virtual IP`,
    };
  }
  if (source?.internal !== true) return undefined;
  return {
    cause: `network ${source.name} is internal, so its containers cannot connect to ${address}`,
    remedy: "attach the container to a second network that is not internal",
  };
}
