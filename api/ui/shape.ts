// What the network page is sent, by view. The page is in the same executable as the agent that answers it, so that this
// may change with every release; what others may rely on are the routes below /v1. This file imports nothing: the page
// is compiled for browsers, and shares these types alone.

/** How something is, in the words that the page shows, worst first. */
export const CONDITIONS = ["failing", "degraded", "unknown", "ok"] as const;
export type Condition = (typeof CONDITIONS)[number];

/** Where a value comes from: which fact, whose, and when that was observed, milliseconds since 1970. */
export interface FactSource {
  readonly kind: string;
  readonly key: string;
  /** Id of the node whose word it is, and its name where that is known. */
  readonly owner: string;
  readonly ownerName: string;
  readonly at: number;
}

/** A part of a long list, as it is sorted now. */
export interface Rows<T> {
  readonly rows: readonly T[];
  /** Number of the first row among all that match, from 0. */
  readonly from: number;
  readonly total: number;
}

/** What stands above every view. */
export interface Frame {
  readonly node: { readonly id: string; readonly name: string; readonly role: string; readonly address: string };
  readonly version: string;
  /** Findings by how bad they are. */
  readonly failing: number;
  readonly degraded: number;
  /** This node has balancers of layer 7. */
  readonly hasL7: boolean;
}

/** Something that is wrong: see diagnosis/finding.ts. */
export interface Problem {
  readonly kind: string;
  readonly severity: "failing" | "degraded" | "notice";
  readonly object: string;
  readonly cause: string;
  readonly remedy: string;
  readonly since: string;
  readonly owner?: string;
  readonly impact?: string;
}

export interface NowView {
  readonly problems: readonly Problem[];
  readonly nodes: Readonly<Record<NodeState, number>>;
  /** What isn't as it should be, and that no finding tells of; the worst of it. */
  readonly needs: readonly Need[];
  readonly leader?: { readonly id: string; readonly name: string; readonly address: string };
  readonly tasks: { readonly running: number; readonly unhealthy: number; readonly lost: number };
  /** Absent where virtual IPs are off. */
  readonly vips?: Readonly<Record<Condition, number>>;
  /** Absent where DNS is off. */
  readonly dns?: { readonly names: number; readonly listening: number; readonly waiting: number };
  readonly networks: number;
  readonly sources: readonly { readonly name: string; readonly tasks: number; readonly problem?: string }[];
  /** When this node heard something new last, milliseconds since 1970; absent before the first time. */
  readonly newsAt?: number;
  readonly recent: readonly HistoryEntry[];
}

/** Something that needs a look: in the list of its view it stands at the top. */
export interface Need {
  readonly condition: Condition;
  readonly kind: "node" | "vip" | "task";
  readonly object: string;
  readonly text: string;
  readonly link: string;
}

export type NodeState = "alive" | "remembered" | "unreachable" | "left" | "unknown";

export interface NodeRow {
  readonly id: string;
  readonly name: string;
  readonly role: string;
  readonly state: NodeState;
  /** Since when, milliseconds since 1970. */
  readonly since?: number;
  readonly address: string;
  readonly subnets: readonly string[];
  readonly tunnel?: string;
  readonly tasks: number;
  readonly version: string;
  readonly drained?: number;
  readonly leader?: true;
  readonly self?: true;
  /** Why it goes without its part of an overlay, or why its overlay failed. */
  readonly trouble?: string;
  /** Absent for the node that answers, and where nothing was sent yet. */
  readonly path?: NodePath;
  readonly fact?: FactSource;
  readonly assignment?: FactSource;
}

/** How the tunnel from the node that answers to another one does, by the last probes. */
export interface NodePath {
  readonly condition: Condition;
  readonly sent: number;
  readonly lost: number;
  /** There and back. */
  readonly delayMs?: number;
  /** Bytes of the longest packet that was tried, and whether it passes. */
  readonly full?: { readonly bytes: number; readonly passes: boolean };
  /** Since when nothing has come back, milliseconds since 1970. */
  readonly silentSince?: number;
}

export interface NodesView extends Rows<NodeRow> {
  readonly states: Readonly<Record<NodeState, number>>;
}

/** One node. Its tasks are those of `tasks?node=`. */
export interface NodeView {
  readonly node?: NodeRow;
  readonly addresses: readonly string[];
  readonly versions: Readonly<Record<string, string>>;
  readonly overlays: readonly {
    readonly name: string;
    readonly subnets: readonly string[];
    readonly state: string;
    readonly error?: string;
    readonly containers?: number;
  }[];
  readonly assignment?: FactSource;
}

export interface TaskRow {
  /** `keyOfTask` */
  readonly key: string;
  readonly name: string;
  readonly framework: string;
  readonly state: string;
  readonly health: string;
  readonly condition: Condition;
  readonly node: string;
  readonly nodeId: string;
  /** Of its container; empty when it shares the node's network. */
  readonly addresses: readonly string[];
  readonly networks: readonly string[];
  readonly ports: readonly string[];
  readonly vips: readonly string[];
  readonly drained?: number;
  readonly lost?: true;
  readonly fact: FactSource;
}

export interface NetworkRow {
  readonly name: string;
  /** `overlay`: over all nodes, by us; `other`: a network of a runtime that tasks name. */
  readonly kind: "overlay" | "other";
  readonly ranges: readonly string[];
  readonly isolated: boolean;
  /** Nodes that hold a part of an overlay, and how many could. */
  readonly nodes?: number;
  readonly capacity?: number;
  readonly tasks: number;
  readonly failing: number;
  readonly fact?: FactSource;
}

export interface NetworksView {
  readonly networks: readonly NetworkRow[];
}

/** A node's part of a network. */
export interface PartRow {
  readonly node: string;
  readonly nodeId: string;
  readonly state: NodeState;
  readonly subnets: readonly string[];
  /** Addresses of containers there, and how many there could be of IPv4. */
  readonly used: number;
  readonly size?: number;
  readonly status: string;
  readonly error?: string;
  readonly fact?: FactSource;
}

export interface NetworkView extends Rows<PartRow> {
  readonly network?: NetworkRow;
}

export interface VipRowView {
  /** As in `GET /v1/vips`: whole name or address, and port. */
  readonly vip: string;
  readonly protocol: string;
  readonly condition: Condition;
  /** The condition in a few words. */
  readonly state: string;
  readonly addresses: readonly string[];
  /** Backends that take new connections, of all. */
  readonly ready: number;
  readonly backends: number;
  readonly connections?: number;
}

export interface VipsView extends Rows<VipRowView> {
  readonly conditions: Readonly<Record<Condition, number>>;
  /** Which data plane balances, and why that one. */
  readonly dataplane: string;
}

export interface Hop {
  readonly hop: string;
  readonly ok: boolean;
  readonly text: string;
}

/** A place that connections go to, or would if its tasks were well. */
export interface BackendRow {
  readonly address: string;
  /** 0: it gets no new connections. */
  readonly weight: number;
  readonly connections?: number;
  readonly tasks: readonly {
    readonly key: string;
    readonly name: string;
    readonly node: string;
    readonly nodeId: string;
    readonly state: string;
    readonly health: string;
    readonly lost: boolean;
    readonly drain?: string;
    readonly fact: FactSource;
  }[];
}

export interface VipView {
  readonly vip?: VipRowView;
  readonly scheduler: string;
  readonly affinity: number;
  readonly problems: readonly string[];
  readonly addresses: readonly {
    readonly ip: string;
    readonly kernel: string;
    readonly refusal?: string;
    readonly inDns?: boolean;
  }[];
  readonly backends: readonly BackendRow[];
  /** The walk from the label to a backend. */
  readonly hops: readonly Hop[];
}

/** Something that changed, with how often it did within the same minute when that isn't told one by one. */
export interface HistoryEntry {
  /** Milliseconds since 1970, by the clock of the node that answers. */
  readonly at: number;
  readonly kind: HistoryKind;
  /** What it is about: the name of a node, task or service. */
  readonly object: string;
  readonly text: string;
  /** Name or address of the node on which it happened, where that says more. */
  readonly where?: string;
  /** Leads to the view that has it: `nodes/n1-…`. */
  readonly link?: string;
  readonly condition: Condition;
}

export type HistoryKind = "node" | "overlay" | "task" | "drain" | "problem" | "agent";

export interface HistoryMinute {
  /** Its beginning, milliseconds since 1970. */
  readonly at: number;
  /** Changes in it, and those of them that are bad news. */
  readonly changes: number;
  readonly bad: number;
}

export interface HistoryView {
  readonly minutes: readonly HistoryMinute[];
  /** Newest first. */
  readonly entries: readonly HistoryEntry[];
  readonly total: number;
  /** Changes that were too many to be kept one by one. */
  readonly omitted: number;
}

export interface Found {
  readonly kind: "node" | "task" | "vip" | "network";
  readonly name: string;
  /** What about it matched, or what tells it from others. */
  readonly text: string;
  readonly link: string;
}

export interface SearchView {
  readonly found: readonly Found[];
  readonly total: number;
}

/** An answer to a question with where each record comes from. */
export interface NameView {
  readonly asked: string;
  readonly type: string;
  /** What was looked up: another name when the one that was asked is an alias. */
  readonly name: string;
  readonly status: string;
  readonly zone?: string;
  readonly records: readonly {
    readonly name: string;
    readonly type: string;
    /** Seconds. */
    readonly ttl: number;
    readonly data: string;
    readonly origins: readonly NameOrigin[];
    readonly originCount: number;
  }[];
  /** Who is asked about a name of others. */
  readonly upstreams: readonly Upstream[];
  readonly reason?: string;
}

export interface NameOrigin {
  readonly rule: string;
  readonly form: string;
  readonly of: string;
  readonly fact?: FactSource;
}

export interface Upstream {
  readonly upstream: string;
  readonly condition: Condition;
  readonly latencyMs?: number;
}

/** How the DNS server of the node that answers does. */
export interface NamesView {
  readonly listening: readonly string[];
  readonly waiting: readonly string[];
  readonly problems: readonly string[];
  readonly zones: readonly { readonly zone: string; readonly names: number; readonly records: number }[];
  /** Who is asked about names of others, by zone; `.` is everything else. */
  readonly forwarded: readonly { readonly zone: string; readonly upstreams: readonly Upstream[] }[];
}

/** An application behind the balancers of layer 7 of the node that answers. */
export interface L7Row {
  readonly pool: string;
  readonly backend: string;
  /** Host names with their paths, and ports. */
  readonly reachedBy: readonly string[];
  readonly condition: Condition;
  readonly state: string;
  /** Servers that take new connections, of all. */
  readonly ready: number;
  readonly servers: number;
  readonly tasks: readonly string[];
}

export interface L7View extends Rows<L7Row> {
  readonly certificates: readonly {
    readonly file: string;
    readonly names: readonly string[];
    /** Its last moment, milliseconds since 1970. */
    readonly until: number;
    readonly condition: Condition;
  }[];
  readonly problems: readonly { readonly object: string; readonly problem: string; readonly remedy: string }[];
}

/** Every view by the name under which the page asks for it: `/ui/data/<name>`. */
export interface Views {
  readonly frame: Frame;
  readonly now: NowView;
  readonly nodes: NodesView;
  readonly node: NodeView;
  readonly tasks: Rows<TaskRow>;
  readonly networks: NetworksView;
  readonly network: NetworkView;
  readonly vips: VipsView;
  readonly vip: VipView;
  readonly l7: L7View;
  readonly names: NamesView;
  readonly name: NameView;
  readonly history: HistoryView;
  readonly search: SearchView;
}
