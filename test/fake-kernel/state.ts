import type { Flow } from "../../kernel/conntrack/conntrack.ts";
import type { FdbEntry, Link, Mac, Neighbor, PortChanges, Route, Rule, Scope } from "../../kernel/kernel.ts";
import type { Ip, Prefix } from "../../lib/address.ts";
import { FakeIpvs } from "./ipvs.ts";
import { FakeNftables } from "./nftables.ts";
import { KernelRefusal } from "./refusal.ts";
import { FakeSysctl } from "./sysctl.ts";

/** A network interface. Links refer to each other by object reference, not by index. */
export interface FakeLink {
  stack: FakeStack;
  index: number;
  name: string;
  readonly kind: Link["kind"];
  mac: Mac;
  /** The MAC address was set explicitly, so a bridge does not inherit one from its ports. */
  macGiven: boolean;
  mtu: number;
  /** The MTU was set after creation, so a bridge does not inherit one from its ports. */
  mtuGiven: boolean;
  up: boolean;
  alias: string | undefined;
  promiscuous: boolean;
  master: FakeLink | undefined;
  peer: FakeLink | undefined;
  readonly vxlan: Link["vxlan"];
  /**
   * Set only for bridges. An empty bridge is running until br_port_state_selection first runs, which happens when a
   * port is added or removed or the MAC address changes. After that, its state depends on its ports.
   */
  readonly bridge: { readonly vlanFiltering: boolean; portsDecide: boolean } | undefined;
  port: Required<Pick<PortChanges, "hairpin" | "isolated">>;
  readonly vlans: Map<number, { readonly pvid: boolean; readonly untagged: boolean }>;
  /** The link is up and is waiting for its IPv6 link-local address. */
  linkLocalDue: boolean;
}

export interface FakeAddress {
  readonly link: FakeLink;
  readonly address: Prefix;
  readonly scope: Scope;
  noDad: boolean;
  broadcast: Ip | undefined;
  /** Duplicate address detection has ended. */
  settled: boolean;
  /** IPv4: another address of the same subnet came first and owns the connected route. */
  secondary: boolean;
}

/** A route with kernel defaults filled in. */
export interface FakeRoute
  extends Required<Pick<Route, "dst" | "table" | "priority" | "scope" | "onlink" | "protocol" | "local">> {
  /** Undefined for an unreachable route. */
  readonly link: FakeLink | undefined;
  readonly gateway: Route["gateway"];
  readonly source: Route["source"];
  readonly mtu: Route["mtu"];
  readonly advmss: Route["advmss"];
}

export interface FakeNeighbor extends Omit<Neighbor, "dev"> {
  readonly link: FakeLink;
}

export interface FakeFdbEntry extends Omit<FdbEntry, "dev"> {
  readonly link: FakeLink;
}

/** A gratuitous ARP or unsolicited neighbor advertisement. */
export interface Announcement {
  readonly dev: string;
  readonly ip: Ip;
}

/** Optional kernel features. */
export interface FakeFeatures {
  /** The `dummy` link kind. */
  readonly dummy: boolean;
  /** VLAN filtering of bridges. */
  readonly vlanFiltering: boolean;
  /** Available IPVS schedulers. Empty if the kernel has no IPVS. */
  readonly schedulers: readonly string[];
}

/** State shared by all namespaces of a machine. */
export class FakeMachine {
  readonly stacks = new Set<FakeStack>();
  /** Namespaces kept alive by a mount, by path. */
  readonly mounts = new Map<string, FakeStack>();
  private linkCount = 0;

  constructor(readonly features: FakeFeatures) {}

  /** Returns a unique number, used for inode numbers and MAC addresses. */
  next(): number {
    return ++this.linkCount;
  }

  /** A locally administered unicast address, different each time. */
  nextMac(): Mac {
    const digits = this.next().toString(16).padStart(6, "0");
    return `02:fa:ce:${digits.slice(0, 2)}:${digits.slice(2, 4)}:${digits.slice(4)}`;
  }
}

/** The state of one network namespace. Operations are implemented in link.ts, address.ts, route.ts and so on. */
export class FakeStack {
  readonly id: string;
  readonly links: FakeLink[] = [];
  addresses: FakeAddress[] = [];
  /** Keyed by table and destination. Each list is sorted by priority. */
  readonly routes = new Map<string, FakeRoute[]>();
  /** Table, family and prefix length of every route ever added. */
  readonly routeLengths = new Set<string>();
  /** Existing IPv6 tables: main, and any table ever named by a rule or by an attempt to add a route. */
  readonly tables6 = new Set([254]);
  rules: Rule[] = defaultRules();
  /** Keyed by interface index and IP address. */
  readonly neighbors = new Map<string, FakeNeighbor>();
  /** Keyed by interface index and MAC address. */
  readonly fdb = new Map<string, FakeFdbEntry>();
  readonly flows: Flow[] = [];
  readonly announcements: Announcement[] = [];
  readonly sysctl = new FakeSysctl();
  readonly nftables = new FakeNftables();
  readonly ipvs: FakeIpvs;
  /** Interface indexes are never reused. */
  private lastIndex = 0;
  /** Counts changes, for `changed()`. */
  version = 0;
  /** Counts the sysctl changes that the kernel reports in notifications. */
  sysctlWrites = 0;
  /** Handles and kernels that keep the namespace alive, besides mounts. */
  users = 0;

  constructor(readonly machine: FakeMachine) {
    this.ipvs = new FakeIpvs(machine.features.schedulers, () =>
      this.addresses.some(({ address }) => address.ip.family === 4),
    );
    this.id = `4:${4026532000 + machine.next()}`;
    machine.stacks.add(this);
  }

  find(name: string): FakeLink | undefined {
    return this.links.find((link) => link.name === name);
  }

  /** Returns the named link or throws ENODEV. */
  need(name: string): FakeLink {
    const link = this.find(name);
    if (link === undefined) throw new KernelRefusal("ENODEV");
    return link;
  }

  /** Adds a link, keeping its index unless that index is in use, like `dev_change_net_namespace`. */
  adopt(link: FakeLink): void {
    const taken = new Set(this.links.map(({ index }) => index));
    while (link.index === 0 || taken.has(link.index)) link.index = ++this.lastIndex;
    link.stack = this;
    this.links.push(link);
    this.sysctl.addLink(link.name);
  }

  /** The reverse of {@link adopt}. */
  abandon(link: FakeLink): void {
    this.links.splice(this.links.indexOf(link), 1);
    this.sysctl.removeLink(link.name);
  }
}

function defaultRules(): Rule[] {
  return [
    { family: 4, table: 255, priority: 0 },
    { family: 4, table: 254, priority: 32766 },
    { family: 4, table: 253, priority: 32767 },
    { family: 6, table: 255, priority: 0 },
    { family: 6, table: 254, priority: 32766 },
  ];
}
