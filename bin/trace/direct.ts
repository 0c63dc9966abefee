import type { Kernel } from "../../kernel/kernel.ts";
import { lookUpRoutes } from "../../kernel/route-lookup.ts";
import { contains, formatIp, type Ip } from "../../lib/address.ts";
import { readDirectObjects } from "../../overlay/direct/routes.ts";
import { DIRECT_TABLE } from "../../overlay/key.ts";
import type { Hop } from "./hop.ts";
import type { TraceOrigin } from "./origin.ts";

/** Describes the path between the nodes if the kernel routes the origin's packets to `to` without the tunnel. */
export function buildDirectHops(host: Kernel, origin: TraceOrigin, to: Ip): Hop[] {
  if (!origin.isContainer) return [];
  const sources = origin.kernel.addresses().map(({ address }) => address.ip);
  const { rules, routes } = readDirectObjects(host);
  const packets = rules.flatMap(({ from: subnet, incoming: bridge }) => {
    const from = subnet && sources.find((ip) => contains(subnet, ip));
    const incoming = bridge === undefined ? undefined : host.link(bridge)?.index;
    return from?.family === to.family && incoming !== undefined ? [{ from, to, incoming }] : [];
  });
  if (!host.enter(() => lookUpRoutes(packets)).some((found) => found?.table === DIRECT_TABLE)) return [];
  const { gateway, dev } = routes.find((route) => route.gateway !== undefined && contains(route.dst, to)) ?? {};
  if (gateway === undefined) return [];
  const text = `this node routes the packets directly to ${formatIp(gateway)} on ${dev}, without the tunnel`;
  return [{ hop: "direct", ok: true, text }];
}
