import type { Conntrack, Flow, FlowDestination, FlowSource } from "../../kernel/conntrack/conntrack.ts";
import type { Ipvs } from "../../kernel/ipvs/ipvs.ts";
import { describeIpvs } from "../../kernel/ipvs/message.ts";
import type {
  FdbEntry,
  Kernel,
  Link,
  LinkAddress,
  Neighbor,
  Netns,
  Operation,
  Route,
  Rule,
  Watch,
} from "../../kernel/kernel.ts";
import { describeOperation } from "../../kernel/netlink/encode.ts";
import type { Nftables } from "../../kernel/nft/nftables.ts";
import { namedErrnoError } from "../../kernel/system/errno.ts";
import { equalIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { addAddress, deleteAddress, ipv6Switched, reportAddress } from "./address.ts";
import { type FailurePoint, FakeFailures } from "./failure.ts";
import { SCHEDULERS } from "./ipvs.ts";
import { addLink, addLoopback, deleteLink, destroyLink, serveLinkLocals, setLink, setPort } from "./link.ts";
import { reportLink } from "./link-report.ts";
import { addFdb, addNeighbor, appendFdb, deleteFdb, deleteNeighbor, fdbOf, reportNeighbor } from "./neighbor.ts";
import { KernelRefusal } from "./refusal.ts";
import { addRoute, allRoutes, deleteRoute, reportRoute } from "./route.ts";
import { addRule, deleteRule, rulesOf } from "./rule.ts";
import { type Announcement, type FakeFeatures, FakeMachine, FakeStack } from "./state.ts";
import { addVlan, deleteVlan } from "./vlan.ts";

type Verbs = {
  readonly [Name in Operation["do"]]: (stack: FakeStack, operation: Extract<Operation, { do: Name }>) => void;
};

const VERBS: Verbs = {
  "link.add": (stack, { link }) => addLink(stack, link),
  "link.set": (stack, { dev, set }) => setLink(stack.need(dev), set),
  "link.delete": (stack, { dev }) => deleteLink(stack.need(dev)),
  "port.set": (stack, { dev, set }) => setPort(stack.need(dev), set),
  "vlan.add": (stack, { dev, vid, pvid, untagged }) => addVlan(stack.need(dev), vid, { pvid, untagged }),
  "vlan.delete": (stack, { dev, vid }) => deleteVlan(stack.need(dev), vid),
  "address.add": (stack, { address }) => addAddress(stack.need(address.dev), address, false),
  "address.replace": (stack, { address }) => addAddress(stack.need(address.dev), address, true),
  "address.delete": (stack, { address }) => deleteAddress(stack.need(address.dev), address.address),
  "route.add": (stack, { route }) => addRoute(stack, route, "add"),
  "route.append": (stack, { route }) => addRoute(stack, route, "append"),
  "route.replace": (stack, { route }) => addRoute(stack, route, "replace"),
  "route.delete": (stack, { route }) => deleteRoute(stack, route),
  "rule.add": (stack, { rule }) => addRule(stack, rule),
  "rule.delete": (stack, { rule }) => deleteRule(stack, rule),
  "neighbor.add": (stack, { neighbor }) => addNeighbor(stack.need(neighbor.dev), neighbor, false),
  "neighbor.replace": (stack, { neighbor }) => addNeighbor(stack.need(neighbor.dev), neighbor, true),
  "neighbor.delete": (stack, { neighbor }) => deleteNeighbor(stack.need(neighbor.dev), neighbor.ip),
  "fdb.add": (stack, { entry }) => addFdb(stack.need(entry.dev), entry, false),
  "fdb.append": (stack, { entry }) => appendFdb(stack.need(entry.dev), entry),
  "fdb.replace": (stack, { entry }) => addFdb(stack.need(entry.dev), entry, true),
  "fdb.delete": (stack, { entry }) => deleteFdb(stack.need(entry.dev), entry),
};

/**
 * Creates an in-memory kernel with one empty namespace, as after `ip netns add`. It returns the same errors as Linux
 * 6.18 and models the side effects that dcos-net relies on. It is deterministic: it has no clock, and MAC addresses,
 * interface indexes and namespace IDs are sequential.
 */
export function openFake(features: Partial<FakeFeatures> = {}): FakeKernel {
  const machine = new FakeMachine({ dummy: true, vlanFiltering: true, schedulers: SCHEDULERS, ...features });
  return new FakeKernel(newStack(machine), new FakeFailures());
}

function newStack(machine: FakeMachine): FakeStack {
  const stack = new FakeStack(machine);
  addLoopback(stack);
  return stack;
}

/** One namespace of the fake kernel. Adds test controls to the `Kernel` interface. */
export class FakeKernel implements Kernel {
  readonly nftables: Nftables;
  readonly conntrack: Conntrack;
  readonly ipvs: Ipvs;
  private seen: number | undefined;
  private open = true;

  constructor(
    private readonly stack: FakeStack,
    private readonly failures: FakeFailures,
  ) {
    stack.users++;
    this.nftables = {
      run: (commands) =>
        this.failures.perform(
          "nftables",
          () => `run nft ${commands.join("; ")}`,
          () => stack.nftables.run(commands.map(String)),
        ),
      // Like a kernel before 6.9, which has no protected tables.
      transaction() {
        throw new NetError("unsupported", { tried: "run encoded nftables requests", errno: "EOPNOTSUPP" });
      },
      elements: (family, table, set) => stack.nftables.elements(family, table, set),
      hasTable: (family, table) => stack.nftables.chains(family, table) !== undefined,
      chains: (family, table) => stack.nftables.chains(family, table),
      table: (family, table) => stack.nftables.table(family, table),
      changeElements: (family, table, changes) =>
        this.failures.perform(
          "nftables",
          () => `change elements of table ${family} ${table}`,
          () => stack.nftables.changeElements(family, table, changes),
        ),
      rawElements: (family, table, set) => stack.nftables.rawElements(family, table, set),
      rawElementsAsync: async (family, table, set) => stack.nftables.rawElements(family, table, set),
      waitForPackets() {},
      copyContents: () => [],
      findNewStateRule: () => undefined,
      watch: (family, table) => stack.nftables.watch(family, table),
      generation: () => stack.nftables.generation,
      digest: (family, table) => stack.nftables.digest(family, table),
      outline: (family, table) => stack.nftables.outline(family, table),
      rules: (family, table, chain) => stack.nftables.chainRules(family, table, chain),
    };
    const deleteFlows: Conntrack["delete"] = (family, match, only) =>
      this.failures.perform(
        "conntrack",
        () => "delete tracked connections",
        () => this.forgetFlows(family, (flow) => (only === undefined || passesFilter(flow, only)) && match(flow)),
      );
    this.conntrack = {
      list: (family) => stack.flows.filter((flow) => flow.source.family === family),
      listAsync: async (family, protocol, match) =>
        this.conntrack.list(family).filter((flow) => flow.protocol === protocol && match(flow)),
      // The fake kernel carries no traffic, so no connection is open.
      countTranslated: async () => [],
      delete: deleteFlows,
      deleteAsync: async (...flows) => deleteFlows(...flows),
      // The fake kernel carries no traffic, so no flow has a reply.
      deleteUnanswered: (family, match) => deleteFlows(family, match),
    };
    this.ipvs = {
      attempt: (operations) =>
        operations.map((operation) =>
          this.failures.attempt(
            "ipvs",
            () => describeIpvs(operation),
            () => stack.ipvs.carryOut(operation),
          ),
        ),
      services: () => stack.ipvs.services(),
      destinations: (service) => stack.ipvs.destinations(service),
    };
  }

  attempt(operations: readonly Operation[]): (Error | undefined)[] {
    return operations.map((operation) =>
      this.failures.attempt(
        operation.do,
        () => describeOperation(operation),
        () => this.carryOut(operation),
      ),
    );
  }

  apply(operations: readonly Operation[]): void {
    for (const error of this.attempt(operations)) if (error !== undefined) throw error;
  }

  links(): Link[] {
    return this.stack.links.map(reportLink);
  }

  link(name: string): Link | undefined {
    return this.links().find((link) => link.name === name);
  }

  linkAt(index: number): Link | undefined {
    return this.links().find((link) => link.index === index);
  }

  addresses(dev?: string): LinkAddress[] {
    return this.stack.addresses.map(reportAddress).filter((address) => dev === undefined || address.dev === dev);
  }

  routes(filter: Parameters<Kernel["routes"]>[0] = {}): Route[] {
    // Throw routes are not modeled.
    if (filter.throws === true) return [];
    const { table = 254, family, dev, local = false, unreachable = false } = filter;
    return [...allRoutes(this.stack)]
      .filter((route) => route.protocol !== filter.exceptProtocol)
      .filter((route) => route.table === table && route.local === local && (route.link === undefined) === unreachable)
      .filter((route) => family === undefined || route.dst.ip.family === family)
      .filter((route) => dev === undefined || route.link?.name === dev)
      .map(reportRoute);
  }

  rules(family: 4 | 6): Rule[] {
    return rulesOf(this.stack, family);
  }

  neighbors(dev: string): Neighbor[] {
    return [...this.stack.neighbors.values()].filter(({ link }) => link.name === dev).map(reportNeighbor);
  }

  readonly inSteps: Kernel["inSteps"] = {
    routes: (filter) => afterStep(() => this.routes(filter)),
    neighbors: (dev) => afterStep(() => this.neighbors(dev)),
    fdb: (dev) => afterStep(() => this.fdb(dev)),
  };

  fdb(dev: string): FdbEntry[] {
    const link = this.stack.find(dev);
    return link === undefined ? [] : fdbOf(link);
  }

  vlans(dev: string): { readonly vid: number; readonly pvid: boolean; readonly untagged: boolean }[] {
    const vlans = this.stack.find(dev)?.vlans ?? new Map();
    return [...vlans].map(([vid, flags]) => ({ vid, ...flags })).sort((a, b) => a.vid - b.vid);
  }

  sysctl(path: string): string | undefined {
    return this.stack.sysctl.get(path);
  }

  setSysctl(path: string, value: string): void {
    const tried = () => `set sysctl ${path} to ${value}`;
    if (!path.startsWith("net/")) throw new Error(`sysctl ${path} is not below net/`);
    const present = this.sysctl(path);
    if (present === undefined) {
      const reason = "the kernel has no such sysctl";
      throw new NetError("unsupported", { tried: tried(), reason, errno: "ENOENT" });
    }
    if (present === value) return;
    this.failures.perform("sysctl", tried, () => {
      if (/(?:forward|forwarding|rp_filter)$/.test(path)) this.stack.sysctlWrites++;
      for (const changed of this.stack.sysctl.set(path, value)) this.afterSysctl(changed);
    });
  }

  within(netns: Netns): FakeKernel {
    const stack = [...this.stack.machine.stacks].find(({ id }) => id === netns.id);
    if (stack === undefined) throw namedErrnoError("EBADF", { tried: `enter network namespace ${netns.path}` });
    return new FakeKernel(stack, this.failures);
  }

  openNetns(path: string): Netns | undefined {
    const stack = this.stack.machine.mounts.get(path);
    return stack && handle(stack, path);
  }

  netns(): Netns {
    return handle(this.stack, "/proc/thread-self/ns/net");
  }

  createNetns(path: string): void {
    const { machine } = this.stack;
    this.failures.perform(
      "netns",
      () => `create network namespace ${path}`,
      () => {
        if (machine.mounts.has(path)) throw new KernelRefusal("EEXIST", "the file exists");
        machine.mounts.set(path, newStack(machine));
      },
    );
  }

  deleteNetns(path: string): boolean {
    const { mounts } = this.stack.machine;
    const stack = mounts.get(path);
    mounts.delete(path);
    if (stack !== undefined) endIfUnused(stack);
    return stack !== undefined;
  }

  enter<T>(action: () => T): T {
    return action();
  }

  watchHostRoutes(): Watch {
    const { stack } = this;
    let seen = stack.version;
    return {
      changed: () => {
        const before = seen;
        seen = stack.version;
        return before !== seen;
      },
      close: () => {},
    };
  }

  changed(): boolean {
    const before = this.seen;
    this.seen = this.stack.version;
    return before !== this.seen;
  }

  notifications() {
    const revision = this.revision();
    return { all: revision, routes: revision };
  }

  revision(): number {
    return this.stack.version + this.stack.sysctlWrites;
  }

  close(): void {
    if (!this.open) return;
    this.open = false;
    this.stack.users--;
    endIfUnused(this.stack);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /**
   * Queues a failure for any namespace of this machine. After `passing` matching calls, the next one fails with `errno`
   * and has no effect. If `point` is omitted, every change matches.
   */
  failNext(errno: string, point?: FailurePoint, passing = 0): void {
    this.failures.add(errno, point, passing);
  }

  /** Clears pending failures and returns their count. */
  forgetFailures(): number {
    return this.failures.forget();
  }

  /** Completes duplicate address detection successfully on all links. */
  finishDad(): void {
    for (const address of this.stack.addresses) address.settled = true;
    this.stack.version++;
  }

  /** Returns the address announcements sent in this namespace, oldest first. */
  announcements(): readonly Announcement[] {
    return this.stack.announcements;
  }

  /** Adds a conntrack entry. */
  addFlow(flow: Flow): void {
    this.stack.flows.push(flow);
  }

  private forgetFlows(family: 4 | 6, match: (flow: Flow) => boolean): number {
    const { flows } = this.stack;
    const kept = flows.filter((flow) => flow.source.family !== family || !match(flow));
    const gone = flows.length - kept.length;
    flows.splice(0, flows.length, ...kept);
    return gone;
  }

  /** `Verbs` pairs each name with its operation type, but the compiler cannot infer that from a lookup. */
  private carryOut<Name extends Operation["do"]>(operation: Extract<Operation, { do: Name }>): void {
    const verb: (stack: FakeStack, operation: Extract<Operation, { do: Name }>) => void = VERBS[operation.do as Name];
    verb(this.stack, operation);
    serveLinkLocals(this.stack);
    if (this.isWatched(operation)) this.stack.version++;
  }

  private isWatched(operation: Operation): boolean {
    return !("neighbor" in operation) || this.link(operation.neighbor.dev)?.kind === "vxlan";
  }

  /** Applies the side effects of a sysctl change. */
  private afterSysctl(path: string): void {
    const name = /^net\/ipv6\/conf\/(.+)\/disable_ipv6$/.exec(path)?.[1];
    const link = name === undefined ? undefined : this.stack.find(name);
    if (link === undefined) return;
    ipv6Switched(link, this.stack.sysctl.isOnLink("ipv6", link.name, "disable_ipv6"));
    serveLinkLocals(this.stack);
    this.stack.version++;
  }
}

function handle(stack: FakeStack, path: string): Netns {
  let open = true;
  stack.users++;
  return {
    [Symbol.dispose]() {
      this.close();
    },
    path,
    id: stack.id,
    close() {
      if (!open) return;
      open = false;
      stack.users--;
      endIfUnused(stack);
    },
  };
}

/** Destroys a namespace that has no mounts or handles, including its virtual links and their peers. */
function endIfUnused(stack: FakeStack): void {
  const mounted = [...stack.machine.mounts.values()].includes(stack);
  if (mounted || stack.users > 0) return;
  stack.machine.stacks.delete(stack);
  for (const link of [...stack.links]) if (link.kind !== undefined) destroyLink(link);
}

function passesFilter(flow: Flow, only: FlowDestination | FlowSource): boolean {
  if ("direction" in only) return equalIp(only.direction === "reply" ? flow.replySource : flow.source, only.source);
  const { protocol, destination, destinationPort } = flow;
  return (
    protocol === only.protocol && destinationPort === only.destinationPort && equalIp(destination, only.destination)
  );
}

function* afterStep<T>(read: () => T): Generator<void, T> {
  yield;
  return read();
}
