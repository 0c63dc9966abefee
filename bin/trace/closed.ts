import { equalIp, type Ip } from "../../lib/address.ts";
import { type Connection, explainBlock, explainUnshared } from "../../overlay/fence.ts";
import { findSource, type TraceOrigin } from "./origin.ts";
import type { Reason, TraceContext } from "./reasons.ts";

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
