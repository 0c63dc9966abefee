import type { Kernel } from "../../kernel/kernel.ts";
import type { Ip } from "../../lib/address.ts";
import { findDirectRoute } from "../../overlay/direct/cli/route.ts";
import type { Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";

/** Describes the path between the nodes if the kernel routes the origin's packets to `to` without the tunnel. */
export function buildDirectHops(host: Kernel, origin: TraceOrigin, to: Ip): Hop[] {
  if (!origin.isContainer) return [];
  const sources = origin.kernel.addresses().map(({ address }) => address.ip);
  const route = findDirectRoute(host, to, sources);
  if (route === undefined) return [];
  const text = `this node routes the packets directly to ${route.nextHop} on ${route.dev}, without the tunnel`;
  return [{ hop: "direct", ok: true, text }];
}
