import { FAMILIES } from "../lib/address.ts";
import { hasErrno, ignoreErrno, NetError } from "../lib/error.ts";
import { fromCString } from "../lib/formats/bytes.ts";
import { runSteps, type Steps } from "../lib/scheduling/steps.ts";
import { notifyForwardingChange } from "./changes.ts";
import type { Conntrack } from "./conntrack/conntrack.ts";
import type { Ipvs } from "./ipvs/ipvs.ts";
import type {
  FdbEntry,
  Kernel,
  Link,
  LinkAddress,
  LinkSpec,
  Neighbor,
  Netns,
  Operation,
  Route,
  RouteFilter,
  Rule,
  StepwiseReader,
  Watch,
} from "./kernel.ts";
import { decodeLink, encodeLinkDump, encodeLinkGet, type OpenNetns } from "./links/link.ts";
import { decodeVlans, encodeVlanDump, type VlanEntry } from "./links/vlan.ts";
import type { ChangeWatch } from "./netlink/change-watch.ts";
import { describeOperation, encodeOperation, type ResolvedLink } from "./netlink/encode.ts";
import { type Message, NETLINK_ROUTE, Netlink, type Request } from "./netlink/netlink.ts";
import { createNetns, deleteNetns, inNetns, openCurrentNetns, openNetns } from "./netns/netns.ts";
import type { Nftables } from "./nft/nftables.ts";
import { decodeAddress, encodeAddressDump } from "./routing/address.ts";
import { decodeFdb, decodeNeighbor, encodeFdbDump, encodeNeighborDump } from "./routing/neighbor.ts";
import { decodeRoutes, encodeRouteDump, RT_TABLE_MAIN, readRouteProtocol, routeType } from "./routing/route.ts";
import { decodeRule, encodeRuleDump } from "./routing/rule.ts";
import { linuxFiles } from "./system/file.ts";

const loadChangeWatch = () => require("./netlink/change-watch.ts") as typeof import("./netlink/change-watch.ts");
const loadHostRouteWatch = () =>
  require("./routing/host-route-watch.ts") as typeof import("./routing/host-route-watch.ts");
const loadIpvs = () => require("./ipvs/linux.ts") as typeof import("./ipvs/linux.ts");
const loadNetfilter = () => require("./netfilter.ts") as typeof import("./netfilter.ts");

/** Returns a Kernel for the calling thread's network namespace. Sockets are opened on first use. */
export function openLinux(): Kernel {
  return new LinuxKernel(undefined);
}

class LinuxKernel implements Kernel {
  private socket: Netlink | undefined;
  private watcher: ChangeWatch | undefined;
  private nftablesClient: (Nftables & { close(): void }) | undefined;
  private conntrackClient: (Conntrack & { close(): void }) | undefined;
  private ipvsClient: (Ipvs & { close(): void }) | undefined;

  /** Operates in the namespace `home`, which defaults to the calling thread's namespace. */
  constructor(private readonly home: OpenNetns | undefined) {}

  attempt(operations: readonly Operation[]): (Error | undefined)[] {
    const outcome: (Error | undefined)[] = [];
    const linkCache = new Map<string, ResolvedLink>();
    let pending: Request[] = [];
    let pendingIndexes: number[] = [];
    const flush = () => {
      for (const [index, error] of this.routeSocket.transact(pending).entries())
        outcome[pendingIndexes[index] ?? 0] = error;
      pending = [];
      pendingIndexes = [];
    };
    const resolve = (dev: string) => {
      const cached = linkCache.get(dev);
      if (cached !== undefined) return cached;
      // A pending operation may create the link.
      flush();
      const found = this.resolve(dev);
      linkCache.set(dev, found);
      return found;
    };
    const send = (index: number, operation: Operation) => {
      // Encode first, because encoding may flush and replace the pending list.
      const message = encodeOperation(operation, resolve);
      pending.push({ message, tried: () => describeOperation(operation) });
      pendingIndexes.push(index);
    };
    for (const [index, operation] of operations.entries()) {
      outcome.push(undefined);
      try {
        send(index, operation);
        if (invalidatesLinkCache(operation)) linkCache.clear();
        if (operation.do === "link.add" && operation.link.alias !== undefined) {
          flush();
          if (outcome[index] === undefined) send(index, buildAliasOperation(operation.link));
        }
      } catch (error) {
        outcome[index] = operationError(operation, error);
      }
    }
    flush();
    if (operations.length > 0) notifyForwardingChange();
    return outcome;
  }

  apply(operations: readonly Operation[]): void {
    for (const error of this.attempt(operations)) if (error !== undefined) throw error;
  }

  links(): Link[] {
    return this.routeSocket.dump({ message: encodeLinkDump(), tried: () => "list links" }, decodeLink);
  }

  link(name: string): Link | undefined {
    return this.getLink(name);
  }

  linkAt(index: number): Link | undefined {
    return this.getLink(index);
  }

  addresses(dev?: string): LinkAddress[] {
    const selectedLink = dev === undefined ? undefined : this.link(dev);
    if (dev !== undefined && selectedLink === undefined) return [];
    const nameOf = this.createNameLookup(selectedLink);
    const request = {
      message: encodeAddressDump(selectedLink?.index ?? 0),
      tried: () => `list addresses of ${dev ?? "all links"}`,
    };
    const found = runSteps(emptyIfMissing(this.routeSocket.dumpInSteps(request, decodeAddress)));
    return found.flatMap(({ index, ...address }) => {
      const name = nameOf(index);
      return name === undefined ? [] : [{ dev: name, ...address }];
    });
  }

  routes(filter: RouteFilter = {}): Route[] {
    return runSteps(this.listRoutes(this.routeSocket, filter));
  }

  rules(family: 4 | 6): Rule[] {
    const rules = this.routeSocket.dump(
      { message: encodeRuleDump(family), tried: () => `list IPv${family} rules` },
      decodeRule,
    );
    return rules.filter((rule) => rule.family === family);
  }

  neighbors(dev: string): Neighbor[] {
    return runSteps(this.listNeighbors(this.routeSocket, dev));
  }

  fdb(dev: string): FdbEntry[] {
    return runSteps(this.listFdb(this.routeSocket, dev));
  }

  get inSteps(): StepwiseReader {
    return {
      routes: (filter) => this.withOwnSocket((socket) => this.listRoutes(socket, filter)),
      neighbors: (dev) => this.withOwnSocket((socket) => this.listNeighbors(socket, dev)),
      fdb: (dev) => this.withOwnSocket((socket) => this.listFdb(socket, dev)),
    };
  }

  vlans(dev: string): VlanEntry[] {
    const link = this.link(dev);
    if (link === undefined) return [];
    const ports = this.routeSocket.dump({ message: encodeVlanDump(), tried: () => "list bridge VLANs" }, decodeVlans);
    return ports.find((port) => port.index === link.index)?.vlans ?? [];
  }

  sysctl(path: string): string | undefined {
    const value = this.enter(() => linuxFiles.read(sysctlFile(path)));
    return value === undefined ? undefined : fromCString(value).trimEnd();
  }

  setSysctl(path: string, value: string): void {
    this.enter(() => {
      const present = linuxFiles.read(sysctlFile(path));
      if (present !== undefined && fromCString(present).trimEnd() === value) return;
      if (present === undefined) {
        throw new NetError("unsupported", {
          tried: `set sysctl ${path} to ${value}`,
          reason: "the kernel has no such sysctl",
          errno: "ENOENT",
        });
      }
      linuxFiles.write(sysctlFile(path), value);
    });
  }

  get nftables(): Nftables {
    this.nftablesClient ??= loadNetfilter().openNftables((action) => this.enter(action));
    return this.nftablesClient;
  }

  get conntrack(): Conntrack {
    this.conntrackClient ??= loadNetfilter().openConntrack((action) => this.enter(action));
    return this.conntrackClient;
  }

  get ipvs(): Ipvs {
    this.ipvsClient ??= loadIpvs().openIpvs((action) => this.enter(action));
    return this.ipvsClient;
  }

  within(netns: Netns): Kernel {
    return new LinuxKernel(netns as OpenNetns);
  }

  openNetns(path: string): Netns | undefined {
    return openNetns(path);
  }

  netns(): Netns {
    return this.enter(openCurrentNetns);
  }

  createNetns(path: string): void {
    createNetns(path);
  }

  deleteNetns(path: string): boolean {
    return deleteNetns(path);
  }

  enter<T>(action: () => T): T {
    return this.home === undefined ? action() : inNetns(this.home, action);
  }

  watchHostRoutes(dev: string): Watch {
    return this.enter(() => loadHostRouteWatch().openHostRouteWatch(dev));
  }

  changed(): boolean {
    return this.changeWatch.changed();
  }

  notifications(): ReturnType<Kernel["notifications"]> {
    return this.changeWatch.notifications();
  }

  revision(): number {
    return this.changeWatch.revision();
  }

  close(): void {
    this.socket?.close();
    this.watcher?.close();
    this.socket = undefined;
    this.watcher = undefined;
    this.nftablesClient?.close();
    this.conntrackClient?.close();
    this.ipvsClient?.close();
    this.nftablesClient = undefined;
    this.conntrackClient = undefined;
    this.ipvsClient = undefined;
  }

  [Symbol.dispose](): void {
    this.close();
  }

  private *withOwnSocket<T>(list: (socket: Netlink) => Steps<T>): Steps<T> {
    using socket = this.enter(() => Netlink.open(NETLINK_ROUTE));
    return yield* list(socket);
  }

  private *listRoutes(socket: Netlink, filter: RouteFilter): Steps<Route[]> {
    const { table = RT_TABLE_MAIN, family, dev, local = false } = filter;
    const selectedLink = dev === undefined ? undefined : this.link(dev);
    if (dev !== undefined && selectedLink === undefined) return [];
    const nameOf = this.createNameLookup(selectedLink);
    const decode = (message: Message) =>
      readRouteProtocol(message) === filter.exceptProtocol ? [] : decodeRoutes(message);
    const routes: Route[] = [];
    for (const each of family === undefined ? FAMILIES : [family]) {
      const request = {
        message: encodeRouteDump(each, table, selectedLink?.index, filter),
        tried: () => `list IPv${each} ${local ? "local " : ""}routes of table ${table}`,
      };
      // Kernels before 4.20 ignore the filters. A kernel without IPv6 answers an IPv6 dump with its IPv4 routes.
      const isSelected = (route: ReturnType<typeof decodeRoutes>[number]): boolean =>
        route.dst.ip.family === each &&
        route.table === table &&
        routeType(route) === routeType(filter) &&
        (selectedLink === undefined || route.index === selectedLink.index);
      const found = yield* emptyIfMissing(socket.dumpInSteps(request, decode));
      for (const { index, ...route } of found.flat().filter(isSelected)) {
        const name = index === undefined ? undefined : nameOf(index);
        routes.push(name === undefined ? route : { ...route, dev: name });
        yield;
      }
    }
    return routes;
  }

  private *listNeighbors(socket: Netlink, dev: string): Steps<Neighbor[]> {
    const link = this.link(dev);
    if (link === undefined) return [];
    const request = { message: encodeNeighborDump(link.index), tried: () => `list neighbors of ${dev}` };
    return yield* socket.dumpInSteps(request, (message) => {
      const entry = decodeNeighbor(message, link.index);
      return entry && { dev, ...entry };
    });
  }

  private *listFdb(socket: Netlink, dev: string): Steps<FdbEntry[]> {
    const link = this.link(dev);
    if (link === undefined) return [];
    const request = {
      message: encodeFdbDump(link.index, socket.isStrict),
      tried: () => `list forwarding entries of ${dev}`,
    };
    return yield* socket.dumpInSteps(request, (message) => {
      const entry = decodeFdb(message, link.index);
      return entry && { dev, ...entry };
    });
  }

  private get routeSocket(): Netlink {
    this.socket ??= this.enter(() => Netlink.open(NETLINK_ROUTE));
    return this.socket;
  }

  private get changeWatch(): ChangeWatch {
    this.watcher ??= this.enter(
      () => new (loadChangeWatch().ChangeWatch)((index) => this.linkAt(index)?.kind === "vxlan"),
    );
    return this.watcher;
  }

  private getLink(link: string | number): Link | undefined {
    return ignoreErrno(["ENODEV"], () =>
      this.routeSocket.get({ message: encodeLinkGet(link), tried: () => `show link ${link}` }, decodeLink),
    );
  }

  private requireLink(dev: string): Link {
    const link = this.link(dev);
    if (link === undefined)
      throw new NetError("not-found", { tried: `find link ${dev}`, reason: "ENODEV", errno: "ENODEV" });
    return link;
  }

  private resolve(dev: string): ResolvedLink {
    const { index, kind } = this.requireLink(dev);
    return { index, bridge: kind === "bridge" };
  }

  /**
   * Returns a function that names the links in one dump, or only the `selected` link. It queries each name separately,
   * because a dump of all links is far more expensive on a host with hundreds of bridges and veth pairs.
   */
  private createNameLookup(selected: Link | undefined): (index: number) => string | undefined {
    if (selected !== undefined) return (index) => (index === selected.index ? selected.name : undefined);
    const names = new Map<number, string | undefined>();
    return (index) => {
      if (!names.has(index)) names.set(index, this.routeSocket.linkName(index));
      return names.get(index);
    };
  }
}

/** With netlink strict checking enabled, dumping an empty table or a deleted link fails. */
function* emptyIfMissing<T>(dump: Steps<T[]>): Steps<T[]> {
  try {
    return yield* dump;
  } catch (error) {
    if (hasErrno(error, "ENOENT") || hasErrno(error, "ENODEV")) return [];
    throw error;
  }
}

/** Returns true if the operation invalidates cached link names. Deleting a veth link also deletes its peer. */
function invalidatesLinkCache(operation: Operation): boolean {
  if (operation.do === "link.delete") return true;
  return operation.do === "link.set" && (operation.set.name !== undefined || operation.set.netns !== undefined);
}

/** The kernel ignores an alias in the message that creates a link, so a separate operation sets the alias. */
function buildAliasOperation({ name, alias = "" }: LinkSpec): Operation {
  return { do: "link.set", dev: name, set: { alias } };
}

function sysctlFile(path: string): string {
  if (!path.startsWith("net/") || path.includes("..")) throw new Error(`sysctl ${path} is not below net/`);
  return `/proc/sys/${path}`;
}

/** Adds the operation's description to an encoding error, such as a failed link lookup. */
function operationError(operation: Operation, error: unknown): Error {
  if (!(error instanceof NetError)) return error instanceof Error ? error : new Error(String(error));
  return new NetError(error.code, {
    tried: describeOperation(operation),
    reason: error.message,
    ...(error.errno === undefined ? {} : { errno: error.errno }),
    cause: error,
  });
}
