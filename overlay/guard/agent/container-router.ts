import type { FeatureContext } from "../../../agent/feature.ts";
import { listActiveNetns } from "../../../agent/host/process.ts";
import type { Overlay } from "../../../cluster/networks/cluster.ts";
import { listRanges } from "../../../cluster/networks/ranges.ts";
import { bridgeName } from "../../../cluster/networks/subnet.ts";
import { parseVipSettings, vipRanges } from "../../../cluster/networks/vip-pools.ts";
import type { Link, Netns } from "../../../kernel/kernel.ts";
import { readNetnsId } from "../../../kernel/links/netns.ts";
import { parsePrefix } from "../../../lib/address.ts";
import { messageOf } from "../../../lib/error.ts";
import { truncateList } from "../../../lib/log.ts";
import type { NetworkGuard } from "../../../lib/net/network-guard.ts";
import type { Files } from "../../../lib/storage/files.ts";
import { type ContainerPort, routeContainer } from "../container-routes.ts";

/** Runtimes mount a namespace here before the container has a process. */
const NETNS_DIRECTORIES = ["/run/netns", "/run/docker/netns"];

type Dependencies = Pick<FeatureContext, "config" | "kernel" | "files" | "retries">;

/** A container's ports, with the names of their host-side links. */
type Ports = readonly (ContainerPort & { readonly name: string })[];

const MAX_LISTED = 5;

/**
 * Each CNI attachment adds a default route, and the kernel alternates between them. These routes take precedence, so
 * that an isolated network, which leads nowhere, is never selected. Docker keeps only one default route, and would
 * refuse to connect further networks that overlap these routes.
 */
const HALVES = ["0.0.0.0/1", "128.0.0.0/1", "::/1", "8000::/1"].map((text) => parsePrefix(text));

const isCniPort = ({ alias }: Link): boolean => alias?.startsWith("dcos-net ") === true;

/**
 * Sets up the routing inside each container that has several networks, one of which binds addresses. It works from the
 * host's links, so it covers all runtimes, and containers that ran before their network was guarded.
 */
export class ContainerRouter {
  readonly #dependencies: Dependencies;
  /** The ports for which each container was last routed, by namespace ID. */
  readonly #routed = new Map<number, Ports>();

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
  }

  /** `guards` is indexed by overlay name. Failures are reported and retried. */
  reconcile(overlays: readonly Overlay[], guards: ReadonlyMap<string, NetworkGuard>): void {
    void this.#dependencies.retries.attempt("set up the routes of containers on several networks", () => {
      const bound = overlays.filter(({ name }) => guards.get(name)?.bindAddresses);
      const desired = bound.length === 0 ? new Map<number, Ports>() : this.#listContainers(overlays, new Set(bound));
      const pending = new Map([...desired].filter(([id, ports]) => !Bun.deepEquals(ports, this.#routed.get(id))));
      for (const id of this.#routed.keys()) if (!desired.has(id)) pending.set(id, []);
      if (pending.size > 0) this.#apply(pending);
    });
  }

  #listContainers(overlays: readonly Overlay[], bound: ReadonlySet<Overlay>): Map<number, Ports> {
    const { kernel, config } = this.#dependencies;
    const byBridge = new Map(
      overlays.flatMap((overlay) => (["m", "d"] as const).map((kind) => [bridgeName(kind, overlay.name), overlay])),
    );
    const links = kernel.links();
    const names = new Map<number | undefined, string>(links.map((link) => [link.index, link.name]));
    const overlayOf = ({ master }: Link) => byBridge.get(names.get(master) ?? "");
    const global = kernel.addresses().filter(({ scope }) => scope === "global");
    const addresses = Map.groupBy(global, ({ dev }): string | undefined => dev);
    // A runtime brings its end up after it has added the addresses.
    const ports = links.filter((link) => link.kind === "veth" && link.master !== undefined && link.running);
    const describe = (link: Link, _at: number, siblings: readonly Link[]): Ports[number] => {
      const overlay = overlayOf(link);
      // An isolated network reaches its own private virtual IPs, and all those that an open network reaches.
      const pools = overlay?.isolated && config.l4lb !== "off" ? vipRanges(parseVipSettings(config)) : [];
      const isExit = overlay !== undefined && !overlay.isolated && overlay.internal !== true;
      const competes = isExit && siblings.every(isCniPort) && siblings.some((each) => overlayOf(each)?.isolated);
      return {
        name: link.name,
        index: link.peer ?? link.index,
        gateways: (addresses.get(names.get(link.master)) ?? []).map(({ address }) => address),
        destinations: [...listRanges(overlay === undefined ? [] : [overlay]), ...pools, ...(competes ? HALVES : [])],
      };
    };
    const containers = new Map<number, Ports>();
    for (const [id, group] of Map.groupBy(ports, ({ peerNetnsId }) => peerNetnsId)) {
      const isBound = group.flatMap((link) => overlayOf(link) ?? []).some((overlay) => bound.has(overlay));
      if (id === undefined || group.length < 2 || !isBound) continue;
      containers.set(id, group.toSorted((a, b) => a.index - b.index).map(describe));
    }
    return containers;
  }

  /** Consumes `pending`. Throws if a container could not be routed. */
  #apply(pending: Map<number, Ports>): void {
    const { kernel } = this.#dependencies;
    const problems: string[] = [];
    const describe = (ports: Ports) => `the container behind ${ports.map(({ name }) => name).join(" and ")}`;
    for (const id of pending.keys()) this.#routed.delete(id);
    for (const path of listNamespacePaths(this.#dependencies.files)) {
      using netns = kernel.openNetns(path);
      if (netns === undefined) continue;
      let ports: Ports | undefined;
      try {
        const id = kernel.enter(() => readNetnsId(netns)) ?? -1;
        ports = pending.get(id);
        pending.delete(id);
        if (ports !== undefined) this.#route(id, netns, ports);
      } catch (error) {
        if (ports !== undefined && ports.length > 0) problems.push(`${describe(ports)}: ${messageOf(error)}`);
      }
      if (pending.size === 0) break;
    }
    for (const ports of pending.values()) {
      if (ports.length > 0) problems.push(`${describe(ports)} has no visible process or namespace file`);
    }
    if (problems.length > 0) throw new Error(truncateList(problems, MAX_LISTED).join("; "));
  }

  #route(id: number, netns: Netns, ports: Ports): void {
    using container = this.#dependencies.kernel.within(netns);
    routeContainer(container, ports);
    if (ports.length > 0) this.#routed.set(id, ports);
  }
}

/** Yields the paths of the host's network namespaces, the cheapest to find first. A namespace can have several. */
function* listNamespacePaths(files: Files): Generator<string> {
  for (const directory of NETNS_DIRECTORIES) {
    if (files.stat(directory) !== undefined) yield* files.list(directory).map((name) => `${directory}/${name}`);
  }
  for (const { path } of listActiveNetns()) yield path;
}
