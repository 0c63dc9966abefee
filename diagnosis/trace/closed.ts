import { equalIp, formatIp, formatPrefix, hostPrefix, type Ip } from "../../lib/address.ts";
import { explainBlock, explainUnshared } from "../../overlay/fence.ts";
import type { TraceContext } from "./context.ts";
import { findSource, type TraceOrigin } from "./origin.ts";
import type { Reason } from "./reasons.ts";

/** Explains why a restricted network blocks the origin's direct connections to `to`, if one does. */
export function diagnoseClosedNetwork(context: TraceContext, origin: TraceOrigin, to: Ip): Reason | undefined {
  return diagnose(context, origin, explainBlock, to, to);
}

/**
 * Explains why an isolated overlay keeps the origin from using `backend`, an unshared backend of a virtual IP. The
 * route to `dialed` selects the origin's interface.
 */
export function diagnoseUnsharedBackend(
  context: TraceContext,
  origin: TraceOrigin,
  backend: Ip,
  dialed = backend,
): Reason | undefined {
  return diagnose(context, origin, explainUnshared, backend, dialed);
}

/** Returns undefined if the origin is the host, which can connect to all networks. */
function diagnose(
  { kernel, networks }: TraceContext,
  origin: TraceOrigin,
  explain: typeof explainBlock,
  to: Ip,
  dialed: Ip,
): Reason | undefined {
  const isHostAddress = (ip: Ip) => kernel.addresses().some(({ address }) => equalIp(address.ip, ip));
  const source = findSource(origin, dialed);
  if (source === undefined || isHostAddress(source)) return undefined;
  const explainFrom = (from: Ip) => explain(networks, { from, to, isToHost: isHostAddress(to) });
  const block = explainFrom(source);
  if (block === undefined) return undefined;
  const allowed = origin.kernel
    .addresses()
    .find(({ scope, address: { ip } }) => scope === "global" && ip.family === to.family && !explainFrom(ip));
  if (allowed === undefined) return block;
  const address = formatIp(allowed.address.ip);
  return {
    cause: `${block.cause}; the container may connect from ${address}, but its route selects ${formatIp(source)}`,
    remedy:
      `bind the client to ${address}, or route ${formatPrefix(hostPrefix(dialed))} through ${allowed.dev}. ` +
      "`docker network connect --gw-priority 1` gives a network the default route",
  };
}
