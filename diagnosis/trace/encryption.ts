import { findNodeByAddress } from "../../agent/http/nodes.ts";
import { parseIp } from "../../lib/address.ts";
import { WIREGUARD_DEVICE } from "../../overlay/encryption/model.ts";
import type { TraceContext } from "./context.ts";
import type { Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";
import { findRoute } from "./route.ts";

/** Describes the tunnel to the node that has `address`. Returns no hop for a local address or if encryption is off. */
export function buildEncryptionHops({ nodes }: TraceContext, origin: TraceOrigin, address: string): Hop[] {
  const node = findNodeByAddress(nodes, address);
  if (node?.encryption === undefined) return [];
  const { hostname, addresses, encryption } = node;
  if (!origin.isContainer && addresses.includes(address) && !isRoutedThroughTunnel(origin, address)) {
    const text = `traffic from this host to ${address} bypasses the tunnel and is not encrypted`;
    return [{ hop: "tunnel", ok: true, text }];
  }
  const { state, cause, remedy } = encryption;
  if (state === "encrypted") return [{ hop: "tunnel", ok: true, text: `traffic to ${hostname} is encrypted` }];
  if (state === "plaintext")
    return [{ hop: "tunnel", ok: true, text: `traffic to ${hostname} is not encrypted: ${cause}` }];
  return [{ hop: "tunnel", ok: false, text: `${hostname} is cut off: ${cause}`, ...(remedy && { remedy }) }];
}

/** The private address of a node behind NAT has such a route. */
function isRoutedThroughTunnel(origin: TraceOrigin, address: string): boolean {
  const route = findRoute(origin, parseIp(address));
  return route !== undefined && origin.kernel.linkAt(route.link)?.name === WIREGUARD_DEVICE;
}
