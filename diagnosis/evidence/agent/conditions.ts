import { SocketDiag } from "../../../kernel/sockets/diag.ts";
import type { Direction, Packet } from "../../../kernel/trace/events.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { inspectDrops, listIngressPrograms } from "./drop-sources.ts";
import { inspectSegment, openLinkEnd } from "./link-layer.ts";
import { inspectNat } from "./nat-state.ts";
import { inspectReturnRoute, inspectRouting, inspectUnsent } from "./routing.ts";
import {
  describeAddress,
  findLink,
  findOwnAddress,
  listSightings,
  type Observation,
  observe,
  type Scene,
  type Site,
} from "./scene.ts";

// The kernel stops some packets without a drop reason, or with one that has several meanings. These functions read the
// state that applies at the packet's last point. They also work on kernels without drop reasons.

/** Lists independent inspections, in the order of their precedence. */
export function listInspections(scene: Scene): (() => Observation[])[] {
  return [
    ...(["request", "reply"] as const).map((direction) => () => inspectPath(scene, direction)),
    () => inspectServer(scene),
    () => scene.sites.flatMap((site) => inspectNat(scene, site)),
    () => scene.sites.flatMap((site) => inspectDrops(scene, site)),
    () => inspectEnds(scene),
  ];
}

function inspectPath(scene: Scene, direction: Direction): Observation[] {
  const { host } = scene;
  const containers = scene.sites.filter((site) => site !== host);
  const hasLeft = (site: Site) => /^(?:output|postrouting)$/.test(listSightings(site, direction).at(-1)?.hook ?? "");
  const receivers = containers
    .filter((site) => !hasLeft(site))
    .flatMap((site) => inspectRouting(scene, site, direction));
  const [frames, packets] = [listSightings(host, direction, "bridge"), listSightings(host, direction)];
  const last = packets.at(-1);
  if (last === undefined && frames.length === 0) {
    const sender = host.isTraced ? containers.find(hasLeft) : undefined;
    return sender === undefined
      ? []
      : [...inspectRouting(scene, sender, direction), ...inspectEgress(scene, sender, direction)];
  }
  // With br_netfilter, the IP hooks also see frames that the bridge does not pass up to the host.
  const entry = frames.findLast(({ hook }) => hook === "prerouting");
  if (entry === undefined || frames.some(({ hook }) => hook === "input"))
    return [...inspectRouting(scene, host, direction), ...inspectEgress(scene, host, direction), ...receivers];
  const sender = openLinkEnd(scene, ({ name }) => name === entry.incoming);
  const bridge = findLink(host, sender?.port?.master);
  if (sender === undefined || bridge === undefined) return receivers;
  const isTranslated = last !== undefined && last.packet.destination !== frames[0]?.packet.destination;
  if (!isTranslated) return [...inspectSegment(scene, entry.packet, sender), ...receivers];
  // br_netfilter routes a translated frame before the bridge sees it again, and drops it if that fails.
  const routing = frames.some(({ hook }) => hook === "forward") ? [] : inspectRouting(scene, host, direction);
  return [...routing, ...inspectSegment(scene, last.packet, { site: host, link: bridge }, sender.port), ...receivers];
}

function inspectEgress(scene: Scene, site: Site, direction: Direction): Observation[] {
  const last = listSightings(site, direction).at(-1);
  const link =
    last?.hook === "postrouting" && last.position === "end" ? site.kernel.link(last.outgoing ?? "lo") : undefined;
  if (last === undefined || link === undefined) return [];
  const known = site.container?.ports.find(({ peer }) => peer === link.index && link.kind === "veth");
  return inspectSegment(scene, last.packet, { site, link, port: known && scene.host.kernel.linkAt(known.index) });
}

/** Examines the namespace that the request was delivered to, if the server sent no reply. */
function inspectServer(scene: Scene): Observation[] {
  const sent = listSightings(scene.host, "request").at(-1);
  // The backend of a virtual IP is known only now.
  const target = scene.containers.find(({ addresses }) => addresses.includes(sent?.packet.destination ?? ""));
  const opened = target && scene.open(target);
  return [...new Set([...scene.sites, opened ?? scene.host])].flatMap((site) => {
    const isInferred = site === opened && !site.isTraced;
    const witness = isInferred ? scene.host : site;
    const last = listSightings(witness, "request").at(-1);
    if (last?.position !== "end" || last.packet.isTunnel || listSightings(witness, "reply").length > 0) return [];
    if (last.hook !== (isInferred ? "postrouting" : "input")) return [];
    return [
      ...inspectReturnRoute(scene, site, last.packet),
      ...(scene.flow.protocol === "tcp" ? inspectListener(site, last.packet) : []),
    ];
  });
}

function inspectListener(site: Site, request: Packet): Observation[] {
  const { family } = parseIp(request.destination);
  using diag = site.kernel.enter(() => SocketDiag.open());
  const listener = diag
    .overflowing(request.destinationPort)
    .find(({ ip, isDual }) =>
      ip.value === 0n ? ip.family === family || isDual : formatIp(ip) === request.destination,
    );
  return listener === undefined
    ? []
    : [observe(site, request, "accept-queue-full", { value: String(listener.queued) })];
}

/** Examines the state that matters even if no packet was seen on this node. */
function inspectEnds(scene: Scene): Observation[] {
  const { flow, host, sites } = scene;
  const { destination, sourcePort = 0, destinationPort = 0 } = flow;
  if (destination === undefined) return [];
  const source = flow.source ?? (destination.includes(":") ? "::" : "0.0.0.0");
  const packet = { direction: "request", isTunnel: false, source, destination, sourcePort, destinationPort } as const;
  const own = findOwnAddress(host, destination);
  const found = own === undefined ? [] : [observe(host, packet, "local-address", describeAddress(own))];
  if (sites.some(({ events }) => events.length > 0)) return found;
  const client = flow.source === undefined ? host : sites.find((site) => findOwnAddress(site, source) !== undefined);
  return [
    ...found,
    ...(client?.isTraced ? inspectUnsent(scene, client, packet) : []),
    ...listIngressPrograms(host, packet),
  ];
}
