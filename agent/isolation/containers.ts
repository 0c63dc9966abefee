import type { Host } from "../../host/cleanup/host.ts";
import type { Kernel, Link, Netns } from "../../kernel/kernel.ts";
import { listPeerNetnsIds, readNetnsId } from "../../kernel/link-netns.ts";
import { formatIp } from "../../lib/address.ts";
import { isCanaryLink } from "../../lib/canary.ts";
import type { Overlay } from "../../overlay/cluster.ts";
import { bridgeName } from "../../overlay/subnet.ts";
import { listNamespacePaths } from "../guard/namespaces.ts";

export interface IsolatedContainer {
  /** Identifies the container by its bridge port and that port's alias. */
  readonly name: string;
  readonly overlay: string;
  readonly addresses: readonly string[];
  /** True if the interface has several addresses of one family. An overlay leases only one. */
  readonly hasExtraAddress: boolean;
  /** True if the container can route for others: it forwards packets and has another interface. */
  readonly canRoute: boolean;
}

/** Inspects this host's containers on the overlays. Yields after each namespace, for `runSliced`. */
export function* inspectContainers(
  { kernel, files }: Pick<Host, "kernel" | "files">,
  overlays: readonly Overlay[],
): Generator<void, IsolatedContainer[]> {
  const pending = Map.groupBy(listPorts(kernel, overlays), ({ netnsId }) => netnsId);
  const containers: IsolatedContainer[] = [];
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
  return containers;
}

interface Port {
  readonly link: Link;
  readonly netnsId: number;
  readonly overlay: string;
}

function listPorts(kernel: Kernel, overlays: readonly Overlay[]): Port[] {
  const byBridge = new Map(
    overlays.flatMap(({ name }) => (["m", "d"] as const).map((kind) => [bridgeName(kind, name), name])),
  );
  const links = kernel.enter(listPeerNetnsIds);
  const byIndex = new Map(links.map(({ link }) => [link.index, byBridge.get(link.name)]));
  return links.flatMap(({ link, netnsId }) => {
    const overlay = byIndex.get(link.master ?? 0);
    return overlay === undefined || netnsId === undefined || isCanaryLink(link) ? [] : { link, netnsId, overlay };
  });
}

function inspect(kernel: Kernel, netns: Netns, { link, overlay }: Port): IsolatedContainer {
  const container = kernel.within(netns);
  try {
    const links = container.links().filter(({ up, loopback }) => up && !loopback);
    const own = links.find(({ index }) => index === link.peer)?.name;
    const ips = container
      .addresses()
      .flatMap(({ dev, scope, address }) => (dev === own && scope === "global" ? address.ip : []));
    const forwards = ["net/ipv4/ip_forward", "net/ipv6/conf/all/forwarding"].some(
      (path) => container.sysctl(path) === "1",
    );
    return {
      name: `container behind ${link.name}${link.alias === undefined ? "" : ` (${link.alias})`}`,
      overlay,
      addresses: ips.map(formatIp),
      hasExtraAddress: new Set(ips.map(({ family }) => family)).size < ips.length,
      canRoute: forwards && links.length > 1,
    };
  } finally {
    container.close();
  }
}
