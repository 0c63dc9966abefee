import { findNodeByAddress } from "../../agent/http/nodes.ts";
import type { TraceContext } from "./context.ts";
import type { Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";

/** Describes the tunnel to the node that has `address`. Returns no hop for a local address or if encryption is off. */
export function buildEncryptionHops({ nodes }: TraceContext, origin: TraceOrigin, address: string): Hop[] {
  const node = findNodeByAddress(nodes, address);
  if (node?.encryption === undefined) return [];
  const { hostname, addresses, encryption } = node;
  if (!origin.isContainer && addresses.includes(address)) {
    const text = `traffic from this host to ${address} bypasses the tunnel and is not encrypted`;
    return [{ hop: "tunnel", ok: true, text }];
  }
  const { state, cause, remedy } = encryption;
  if (state === "encrypted") return [{ hop: "tunnel", ok: true, text: `traffic to ${hostname} is encrypted` }];
  if (state === "plaintext")
    return [{ hop: "tunnel", ok: true, text: `traffic to ${hostname} is not encrypted: ${cause}` }];
  return [{ hop: "tunnel", ok: false, text: `${hostname} is cut off: ${cause}`, ...(remedy && { remedy }) }];
}
