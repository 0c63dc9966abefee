import { readFileSync, readlinkSync } from "node:fs";
import { openContainerKernel } from "../../agent/l4lb/container-netns.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { lookUpRoutes } from "../../kernel/route-lookup.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import type { App } from "../app.ts";
import { resolveDockerName } from "../container-name.ts";

/** The starting point of a trace: this node or one of its containers. */
export interface TraceOrigin {
  /** For messages: `this node` or `container web`. */
  readonly name: string;
  readonly kernel: Kernel;
  /** The container's overlay address. */
  readonly address?: Ip;
  /** The container's DNS server, if it has its own resolv.conf. */
  readonly resolver?: string;
  close(): void;
}

/** Opens the container given by `--from`, or this node if `from` is undefined. Throws a NetError `not-found`. */
export async function openOrigin(app: App, from: string | undefined): Promise<TraceOrigin> {
  const { kernel } = app;
  if (from === undefined) return { name: "this node", kernel, close: () => {} };
  const container = await resolveDockerName(app, from);
  const inside = openContainerKernel(kernel, container);
  const address = inside.addresses().find(({ scope, address: { ip } }) => scope === "global" && ip.family === 4);
  const resolver = readContainerResolver(container);
  return {
    name: `container ${from}`,
    kernel: inside,
    close: () => inside.close(),
    ...(address && { address: address.address.ip }),
    ...(resolver !== undefined && { resolver }),
  };
}

/**
 * Returns the first name server in the container's resolv.conf, or undefined if the container shares the host's mount
 * namespace.
 */
function readContainerResolver(container: string): string | undefined {
  const [, pid] = /^(?:\/proc\/)?(\d+)(?:\/ns\/net)?$/.exec(container) ?? [];
  if (pid === undefined) return undefined;
  try {
    if (readlinkSync(`/proc/${pid}/ns/mnt`) === readlinkSync("/proc/self/ns/mnt")) return undefined;
    return /^nameserver\s+(\S+)/m.exec(readFileSync(`/proc/${pid}/root/etc/resolv.conf`, "utf8"))?.[1];
  } catch {
    return undefined;
  }
}

/** Returns the gateway on the container's bridge, or undefined if the origin is not a container. */
export function findGateway(host: Kernel, { address }: TraceOrigin): string | undefined {
  if (address === undefined) return undefined;
  const bridgeAddress = host.addresses().find(({ address: { ip, length } }) => {
    const shift = BigInt(32 - length);
    return ip.family === 4 && length < 32 && ip.value >> shift === address.value >> shift;
  });
  return bridgeAddress && formatIp(bridgeAddress.address.ip);
}

/** Returns the origin's address on the interface that leads to `to`. Without a route, any interface qualifies. */
export function findSource({ kernel }: TraceOrigin, to: Ip): Ip | undefined {
  const [route] = kernel.enter(() => lookUpRoutes([{ to }]));
  const dev = route && kernel.linkAt(route.link)?.name;
  return kernel.addresses(dev).find(({ scope, address }) => scope === "global" && address.ip.family === to.family)
    ?.address.ip;
}
