import type { ApiOptions } from "../../agent/cli/api-option.ts";
import type { App } from "../../agent/feature.ts";
import { netnsIdentity } from "../../agent/host/process.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { lookUpRoutes } from "../../kernel/route-lookup.ts";
import { findContainerNetns, openContainerKernel } from "../../l4lb/agent/container-netns.ts";
import type { Family, Ip } from "../../lib/address.ts";
import { resolveContainer } from "../cli/container-name.ts";
import { type ResolverFiles, readContainerFiles, readHostFiles } from "./resolver-files.ts";

/** The starting point of a trace: this node or one of its containers. */
export interface TraceOrigin extends Disposable {
  /** For messages: `this node` or `container web`. */
  readonly name: string;
  readonly kernel: Kernel;

  readonly isContainer: boolean;
  /** The path of the container's network namespace. */
  readonly netns?: string;
  /** Read on first use, so that a bad file does not prevent the trace of an address. */
  readonly files: ResolverFiles;
}

export interface OriginOptions extends ApiOptions {
  readonly from?: string;
}

export function createHostOrigin(kernel: Kernel): TraceOrigin {
  return {
    name: "this node",
    kernel,
    isContainer: false,
    get files() {
      return readHostFiles();
    },
    [Symbol.dispose]() {},
  };
}

/** Opens the container given by `--from`, or this node if `from` is undefined. Throws a NetError `not-found`. */
export async function openOrigin(app: App, options: OriginOptions): Promise<TraceOrigin> {
  const { kernel } = app;
  const { from } = options;
  if (from === undefined) return createHostOrigin(kernel);
  const container = await resolveContainer(app, options, from);
  const inside = openContainerKernel(kernel, container);
  const netns = findContainerNetns(kernel, container);

  let files: ResolverFiles | undefined;
  return {
    name: `container ${from}`,
    kernel: inside,
    // A container with host networking sends from the node's addresses.
    isContainer: netnsIdentity(netns) !== netnsIdentity("/proc/self/ns/net"),
    netns,
    get files() {
      files ??= readContainerFiles(netns);
      return files;
    },
    [Symbol.dispose]: () => inside.close(),
  };
}

/** Returns the origin's address on the interface that leads to `to`. Without a route, any interface qualifies. */
export function findSource({ kernel }: TraceOrigin, to: Ip): Ip | undefined {
  const [route] = kernel.enter(() => lookUpRoutes([{ to }]));
  const dev = route && kernel.linkAt(route.link)?.name;
  return kernel.addresses(dev).find(({ scope, address }) => scope === "global" && address.ip.family === to.family)
    ?.address.ip;
}

/** Returns the address families that the origin can use, with IPv4 first. */
export function listFamilies({ kernel }: TraceOrigin): Family[] {
  const addresses = kernel.addresses().filter(({ scope }) => scope === "global");
  const families = ([4, 6] as const).filter((family) => addresses.some(({ address }) => address.ip.family === family));
  return families.length > 0 ? families : [4, 6];
}
