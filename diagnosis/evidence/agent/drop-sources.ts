import { listForeignPriorities } from "../../../kernel/clsact.ts";
import { readLinkFlags } from "../../../kernel/link-state.ts";
import type { DropEvent, Packet } from "../../../kernel/trace/events.ts";
import { findXfrmPolicy } from "../../../kernel/xfrm-policy.ts";
import { inspectSent, toQuery } from "./routing.ts";
import { findOwnAddress, type Observation, observe, type Scene, type Site } from "./scene.ts";

// A drop reason names a subsystem. These functions find the responsible object in it.

/** Other queueing disciplines drop packets only under load. */
const LIMITING_QDISCS = ["netem", "tbf", "pfifo", "bfifo", "blackhole", "plug"];

export function inspectDrops(scene: Scene, site: Site): Observation[] {
  const findDrop = (names: RegExp) =>
    site.events.findLast(
      (event): event is DropEvent => event.type === "drop" && names.test(`${event.reason} ${event.location}`),
    );
  const [filtered, queued, refused] = [/^TC_(?:IN|E)GRESS /, /^QDISC_/, /^XFRM_POLICY | dst_discard_out$/].map(
    findDrop,
  );
  return [
    filtered && findFilter(site, filtered),
    ...(queued === undefined ? [] : inspectQueue(scene, site, queued)),
    refused && findPolicy(scene, site, refused),
  ].filter((each) => each !== undefined);
}

/** The kernel does not name the filter, so it must be the device's only one. */
function findFilter(site: Site, { device = "lo", reason, packet }: DropEvent): Observation | undefined {
  const link = site.kernel.link(device);
  const priorities = link && listForeignPriorities(site.kernel, link, reason === "TC_INGRESS" ? "ingress" : "egress");
  return priorities?.length === 1 ? observe(site, packet, "tc-filter", { device, value: `${priorities}` }) : undefined;
}

/** The kernel replaces the queueing discipline of a link without a carrier with one that drops all packets. */
function inspectQueue(scene: Scene, site: Site, drop: DropEvent): (Observation | undefined)[] {
  const { device = "lo", packet } = drop;
  if (site.kernel.link(device)?.running !== false) return [findQdisc(site, drop)];
  const routes = site.isTraced ? [] : inspectSent(scene, site, packet);
  return [...routes, observe(site, packet, "no-carrier", { device })];
}

function findQdisc(site: Site, { device = "lo", packet }: DropEvent): Observation | undefined {
  const link = site.kernel.link(device);
  const value = link && site.kernel.enter(() => readLinkFlags(link.index))?.qdisc;
  return LIMITING_QDISCS.includes(value ?? "") ? observe(site, packet, "qdisc", { device, value }) : undefined;
}

function findPolicy(scene: Scene, site: Site, { reason, packet }: DropEvent): Observation | undefined {
  const direction = reason !== "XFRM_POLICY" ? "out" : findOwnAddress(site, packet.destination) ? "in" : "fwd";
  const policy = site.kernel.enter(() => findXfrmPolicy(toQuery(scene, packet), direction));
  if (!policy?.isRestrictive) return undefined;
  return observe(site, packet, "ipsec-policy", {
    value: policy.selector,
    policy: ["dir", direction, "index", String(policy.index)],
  });
}

/** XDP programs and redirecting tc filters take a packet before any hook or tracepoint sees it. */
export function listIngressPrograms(host: Site, packet: Packet): Observation[] {
  const { kernel } = host;
  const addressed = new Set(kernel.addresses().flatMap(({ dev, scope }) => (scope === "global" ? dev : [])));
  return kernel.links().flatMap((link) => {
    if (!addressed.has(link.name)) return [];
    if (kernel.enter(() => readLinkFlags(link.index))?.xdp)
      return [observe(host, packet, "xdp", { device: link.name })];
    const isFiltered = listForeignPriorities(kernel, link, "ingress").length > 0;
    return isFiltered ? [observe(host, packet, "tc-ingress", { device: link.name })] : [];
  });
}
