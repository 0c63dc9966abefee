import { prefer } from "../../inventory/reachable.ts";
import { equalIp, formatIp, formatPrefix, hostPrefix, type Ip, parseIp } from "../../lib/address.ts";
import { explainBlock } from "../../overlay/explain-block.ts";
import type { TraceContext } from "./context.ts";
import { findSource, listFamilies, type TraceOrigin } from "./origin.ts";
import type { Reason } from "./reasons.ts";

export type NetworkContext = Pick<TraceContext, "kernel" | "networks">;

/** A container can be on several networks, of which the origin may reach only some. Returns all if it reaches none. */
export function preferOpenAddresses(
  context: NetworkContext,
  origin: TraceOrigin,
  addresses: readonly string[],
): readonly string[] {
  // Without a source address in its family, an address on a closed network would count as open.
  const families = listFamilies(origin);
  const usable = prefer(addresses, (address) => families.includes(parseIp(address).family));
  return prefer(usable, (address) => diagnoseClosedNetwork(context, origin, parseIp(address)) === undefined);
}

/**
 * Explains why a restricted network blocks the origin's connections to `to`, if one does. The host can connect to all
 * networks. For an unshared backend of a virtual IP, pass `explainUnshared`. The route to `dialed` selects the origin's
 * interface.
 */
export function diagnoseClosedNetwork(
  { kernel, networks }: NetworkContext,
  origin: TraceOrigin,
  to: Ip,
  explain = explainBlock,
  dialed = to,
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
