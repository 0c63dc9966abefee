import type { Host } from "../../agent/cleanup/host.ts";
import type { Overlay } from "../../cluster/networks/cluster.ts";
import { bridgeName, findOverlayContaining } from "../../cluster/networks/subnet.ts";
import { isAgentPort } from "../../firewall/agent-ports.ts";
import type { Kernel, Link, Netns, Route } from "../../kernel/kernel.ts";
import { listPeerNetnsIds, readNetnsId } from "../../kernel/links/netns.ts";
import { formatIp, formatPrefix } from "../../lib/address.ts";
import { listNamespacePaths } from "../../overlay/guard/agent/namespaces.ts";

export interface IsolatedContainer {
  /** Identifies the container by its bridge port and that port's alias. */
  readonly name: string;
  readonly overlay: string;
  readonly addresses: readonly string[];
  /** True if the interface has several addresses of one family. An overlay leases only one. */
  readonly hasExtraAddress: boolean;
  /** The destinations that the host or other containers route through this container. */
  readonly gatewayFor: readonly string[];
}

interface InspectedContainer extends Omit<IsolatedContainer, "gatewayFor"> {
  readonly routes: readonly Route[];
}

/** Inspects this host's containers on the overlays. Yields after each namespace, for `runSliced`. */
export function* inspectContainers(
  { kernel, files }: Pick<Host, "kernel" | "files">,
  overlays: readonly Overlay[],
): Generator<void, IsolatedContainer[]> {
  const ports = listPorts(kernel, overlays);
  const hostRoutes = [...new Set(ports.map(({ bridge }) => bridge))].flatMap((dev) => kernel.routes({ dev }));
  const pending = Map.groupBy(ports, ({ netnsId }) => netnsId);
  const containers: InspectedContainer[] = [];
  for (const path of pending.size === 0 ? [] : listNamespacePaths(files)) {
    const netns = kernel.openNetns(path);
    if (netns === undefined) continue;
    try {
      const id = kernel.enter(() => readNetnsId(netns)) ?? -1;
      for (const port of pending.get(id) ?? []) containers.push(inspect(kernel, netns, port));
      pending.delete(id);
    } finally {
      netns.close();
    }
    if (pending.size === 0) break;
    yield;
  }
  const routes = [...hostRoutes, ...containers.flatMap((container) => container.routes)];
  const byGateway = Map.groupBy(routes, ({ gateway }) => gateway && formatIp(gateway));
  return containers.map(({ routes: _, ...container }) => {
    const through = container.addresses.flatMap((address) => byGateway.get(address) ?? []);
    return { ...container, gatewayFor: [...new Set(through.map(({ dst }) => formatPrefix(dst)))] };
  });
}

/** Lists the bridges that serve an overlay under a custom name. The isolation rules know only the standard names. */
export function listCustomBridges(kernel: Kernel, overlays: readonly Overlay[]): { name: string; overlay: string }[] {
  const standard = indexBridges(overlays);
  const addresses = Map.groupBy(kernel.addresses(), ({ dev }) => dev);
  return kernel.links().flatMap(({ kind, name }) => {
    if (kind !== "bridge" || standard.has(name)) return [];
    const [overlay] =
      addresses.get(name)?.flatMap(({ address }) => findOverlayContaining(overlays, address.ip) ?? []) ?? [];
    return overlay === undefined ? [] : { name, overlay: overlay.name };
  });
}

/** Maps bridge names to overlay names. */
function indexBridges(overlays: readonly Overlay[]): Map<string, string> {
  return new Map(overlays.flatMap(({ name }) => (["m", "d"] as const).map((kind) => [bridgeName(kind, name), name])));
}

interface Port {
  readonly link: Link;
  readonly netnsId: number;
  readonly bridge: string;
  readonly overlay: string;
}

function listPorts(kernel: Kernel, overlays: readonly Overlay[]): Port[] {
  const byBridge = indexBridges(overlays);
  const links = kernel.enter(listPeerNetnsIds);
  const names = new Map(links.map(({ link }) => [link.index, link.name]));
  return links.flatMap(({ link, netnsId }) => {
    const bridge = names.get(link.master ?? 0) ?? "";
    const overlay = byBridge.get(bridge);
    return overlay === undefined || netnsId === undefined || isAgentPort(link)
      ? []
      : { link, netnsId, bridge, overlay };
  });
}

function inspect(kernel: Kernel, netns: Netns, { link, overlay }: Port): InspectedContainer {
  using container = kernel.within(netns);
  const own = container.links().find(({ index, up }) => up && index === link.peer)?.name;
  const ips = container
    .addresses()
    .flatMap(({ dev, scope, address }) => (dev === own && scope === "global" ? address.ip : []));
  return {
    name: `container behind ${link.name}${link.alias === undefined ? "" : ` (${link.alias})`}`,
    overlay,
    addresses: ips.map(formatIp),
    hasExtraAddress: new Set(ips.map(({ family }) => family)).size < ips.length,
    routes: container.routes(),
  };
}
