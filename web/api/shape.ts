// Response types for the web UI. The UI ships with the agent, so these types may change in any release; other clients
// must use the /v1 routes. This file has no imports because it is also compiled for the browser.
// Routes, fields and kinds named `task` cover all workloads, and keep that name so that saved links work.
// All numeric timestamps are Unix time in milliseconds.

/** Health levels, most severe first. */
export const CONDITIONS = ["failing", "degraded", "unknown", "ok"] as const;
export type Condition = (typeof CONDITIONS)[number];

/** An object's health, derived from its own state and from the findings that concern it or its dependencies. */
export interface Verdict {
  readonly condition: Condition;
  /** A short description of the condition. */
  readonly state: string;
  /** The key of the finding that best explains the condition. */
  readonly finding?: string;
}

export interface Link {
  readonly text: string;
  /** The UI path of the target, such as `nodes/n1-…`. */
  readonly link: string;
}

/** The name of an object that may have no view. */
export type OptionalLink = Pick<Link, "text"> & Partial<Link>;

/** The first few of `total` objects. */
export interface Links {
  readonly links: readonly OptionalLink[];
  readonly total: number;
}

/** The completeness of data that comes from other nodes. */
export interface Coverage {
  /** True until the first query has ended. */
  readonly isPending: boolean;
  /** The missing nodes and the cause, with one line for each cause. */
  readonly gaps: readonly string[];
}

/** Identifies the fact behind a value and the time at which it was observed. */
export interface FactSource {
  readonly kind: string;
  readonly key: string;
  /** ID of the node that published the fact. `ownerName` falls back to this ID. */
  readonly owner: string;
  readonly ownerName: string;
  readonly at: number;
}

/** One page of a sorted list. */
export interface Rows<T> {
  readonly rows: readonly T[];
  /** Zero-based offset of the first row among all matches. */
  readonly from: number;
  readonly total: number;
}

/** The header and footer data that all views share. */
export interface Frame {
  readonly node: { readonly id: string; readonly name: string; readonly role: string; readonly address: string };
  readonly version: string;
  /** Finding counts by severity. */
  readonly failing: number;
  readonly degraded: number;
  /** The addresses at which each node serves DNS. */
  readonly dnsAddresses: readonly string[];
  /** Changes every two seconds, so that the browser can tell an idle agent from a frozen one. */
  readonly heartbeat: number;
}

/** A finding (agent/health/finding.ts) with links to its subjects. */
export interface Problem {
  readonly key: string;
  readonly severity: "failing" | "degraded" | "notice";
  readonly object: string;
  readonly cause: string;
  readonly remedy: string;
  readonly since: string;
  readonly impact?: string;
  readonly links: readonly Link[];
}

export interface OverviewView {
  readonly problems: readonly Problem[];
  readonly nodes: Readonly<Record<NodeState, number>>;
  /** The most urgent unhealthy objects. */
  readonly attentionItems: readonly AttentionItem[];
  readonly leader?: { readonly id: string; readonly name: string; readonly address: string };
  readonly tasks: Readonly<Record<Condition, number>>;
  /** Omitted if virtual IPs are disabled. */
  readonly vips?: Readonly<Record<Condition, number>>;
  /** Omitted if DNS is disabled. */
  readonly dns?: { readonly names: number; readonly listening: number; readonly waiting: number };
  readonly networks: Readonly<Record<Condition, number>>;
  /** The layer 7 applications. */
  readonly routes: Readonly<Record<Condition, number>>;
  readonly routeCoverage: Coverage;
  readonly policies: { readonly total: number; readonly audit: number };
  /** The first few of `groupCount` groups. */
  readonly groups: readonly GroupSummary[];
  readonly groupCount: number;
  /** Number of live nodes that are failing. */
  readonly failingNodes: number;
  readonly sources: readonly { readonly name: string; readonly tasks: number; readonly problem?: string }[];
  /** Time of the last cluster update, if any. */
  readonly updatedAt?: number;
  readonly recent: readonly HistoryEntry[];
}

/** An object that needs attention. It also sorts first in its own list. */
export interface AttentionItem {
  readonly condition: Condition;
  readonly kind: "node" | "network" | "vip" | "hostname" | "task";
  readonly object: string;
  readonly text: string;
  readonly link: string;
}

export type NodeState = "alive" | "remembered" | "unreachable" | "left" | "unknown";

export interface NodeRow extends Verdict {
  readonly id: string;
  readonly name: string;
  readonly role: string;
  readonly membership: NodeState;
  /** Time of the last membership change. */
  readonly since?: number;
  readonly address: string;
  readonly subnets: readonly string[];
  readonly tunnel?: string;
  readonly tasks: number;
  readonly version: string;
  /** Time at which the node was drained. */
  readonly drained?: number;
  readonly leader?: true;
  readonly self?: true;
  /** Omitted for the local node and for nodes that have not been probed. */
  readonly path?: NodePath;
  /** Omitted for the local node and while encryption is off. */
  readonly encryption?: { readonly state: "encrypted" | "plaintext" | "cut-off"; readonly cause?: string };
  readonly fact?: FactSource;
  readonly assignment?: FactSource;
}

/** Recent probe results for the tunnel to another node. */
export interface NodePath {
  readonly condition: Condition;
  readonly sent: number;
  readonly lost: number;
  /** Round-trip time. */
  readonly delayMs?: number;
  /** The size and result of the full-size probe. */
  readonly full?: { readonly bytes: number; readonly passes: boolean };
  /** Start of the current outage. */
  readonly silentSince?: number;
  /** Set if the peer drops pings but accepts connections. */
  readonly dropsPings?: true;
}

export interface NodesView extends Rows<NodeRow> {
  readonly states: Readonly<Record<NodeState, number>>;
}

/** Node details. The UI fetches the node's workloads separately with `tasks?node=`. */
export interface NodeView {
  readonly node?: NodeRow;
  readonly addresses: readonly string[];
  readonly versions: Readonly<Record<string, string>>;
  readonly overlays: readonly (Verdict & {
    readonly name: string;
    readonly subnets: readonly string[];
    readonly pools: readonly AddressPool[];
  })[];
  readonly findings: readonly Problem[];
  readonly assignment?: FactSource;
}

export interface WorkloadRow extends Verdict {
  /** The key of the workload's task, or else the workload's ID. */
  readonly key: string;
  /** The service. */
  readonly name: string;
  readonly group: string;
  readonly instance: string;
  readonly runtime: string;
  readonly node: string;
  readonly nodeId: string;
  /** The container's addresses. Empty if the workload uses host networking. */
  readonly addresses: readonly string[];
  readonly networks: readonly string[];
  readonly ports: readonly string[];
  readonly vips: readonly string[];
  /** Time at which the workload or its node was drained. */
  readonly drained?: number;
  /** Omitted if the workload has no task. */
  readonly fact?: FactSource;
}

export interface WorkloadsView extends Rows<WorkloadRow> {
  /** Set for the workloads of a policy. */
  readonly coverage?: Coverage;
}

/** A Compose project, Mesos framework or namespace. */
export interface GroupSummary {
  readonly name: string;
  /** The condition of the most urgent workload. */
  readonly condition: Condition;
  readonly services: Links;
  readonly workloads: number;
  readonly nodes: number;
}

/** The replicas of one service, with the state of the most urgent one. */
export interface ServiceRow extends Verdict {
  readonly group: string;
  readonly name: string;
  /** The name, which for the task of a layer 7 pool states its purpose. */
  readonly label: string;
  readonly link: string;
  readonly ready: number;
  readonly replicas: number;
  readonly nodes: Links;
  readonly frontends: readonly ServiceLink[];
  readonly policies: readonly Link[];
}

export interface ServicesView extends Rows<ServiceRow> {
  /** The groups of `rows`. */
  readonly groups: readonly GroupSummary[];
}

/** A virtual IP or layer 7 application. */
export interface ServiceLink extends Link {
  readonly condition: Condition;
}

/** The last known state of a workload that has ended. */
export interface EndedWorkload {
  readonly key: string;
  readonly id: string;
  readonly name: string;
  /** Absent in some stored records. */
  readonly group?: string;
  readonly addresses: readonly string[];
  /** The name or address of the workload's node. */
  readonly where: string;
  /** Time at which the workload ended. */
  readonly at: number;
}

/** Has neither `task` nor `ended` if the workload is unknown. */
export interface WorkloadView {
  readonly task?: WorkloadRow & {
    readonly id: string;
    readonly mode: string;
    /** The replicated labels, as `NAME=VALUE`. Only a caller with write access gets the values. */
    readonly labels: readonly string[];
    readonly names: readonly string[];
    /** The container's names, qualified by their network. */
    readonly shortNames: readonly string[];
    readonly services: readonly ServiceLink[];
    readonly policies: readonly (Link & { readonly effect: string })[];
    /** The denials of all replicas. Omitted if the cluster has no policies. */
    readonly denials?: DenialList;
    readonly findings: readonly Problem[];
  };
  readonly ended?: EndedWorkload;
  readonly changes: readonly HistoryEntry[];
}

/** The IPv4 addresses from which one runtime allocates on one node. */
export interface AddressPool {
  /** `Containers` if the usage cannot be split by runtime. */
  readonly runtime: "CNI" | "Docker" | "Containers";
  readonly used: number;
  readonly size?: number;
}

export interface NetworkRow extends Verdict {
  readonly name: string;
  /** `overlay` for a dcos-net overlay, or `other` for a network that a container runtime manages. */
  readonly kind: "overlay" | "other";
  readonly ranges: readonly string[];
  readonly isolated: boolean;
  /** Set if the network is closed. */
  readonly closed?: "closed" | "internal";
  /** Number of nodes with a subnet. `capacity` is the maximum. */
  readonly nodes?: number;
  readonly capacity?: number;
  readonly tasks: number;
  /** The pool that will run out first. */
  readonly fullest?: AddressPool & { readonly node: string };
  readonly fact?: FactSource;
}

export interface NetworksView {
  readonly networks: readonly NetworkRow[];
}

/** One node's subnets in an overlay. */
export interface SubnetRow extends Verdict {
  readonly node: string;
  readonly nodeId: string;
  readonly subnets: readonly string[];
  readonly pools: readonly AddressPool[];
  readonly fact?: FactSource;
}

export interface NetworkView extends Rows<SubnetRow> {
  readonly network?: NetworkRow;
  readonly findings: readonly Problem[];
}

export interface VipRowView extends Verdict {
  /** The fully qualified name or address, with the port, as in `GET /v1/vips`. */
  readonly vip: string;
  readonly protocol: string;
  readonly addresses: readonly string[];
  /** Number of working backends. A dual-stack task counts once. */
  readonly ready: number;
  readonly backends: number;
  readonly connections?: number;
}

export interface VipsView extends Rows<VipRowView> {
  readonly conditions: Readonly<Record<Condition, number>>;
  /** The active data plane and the reason it was selected. */
  readonly dataplane: string;
}

export interface Hop {
  readonly hop: string;
  readonly ok: boolean;
  readonly text: string;
}

/** A backend, which may currently be excluded from load balancing. */
export interface BackendRow extends Verdict {
  readonly address: string;
  /** A backend with weight 0 receives no new connections. */
  readonly weight: number;
  readonly connections?: number;
  readonly tasks: readonly {
    readonly key: string;
    readonly name: string;
    readonly node: string;
    readonly nodeId: string;
    readonly fact: FactSource;
  }[];
}

export interface VipView {
  readonly vip?: VipRowView;
  readonly scheduler: string;
  readonly affinity: number;
  readonly findings: readonly Problem[];
  readonly problems: readonly string[];
  readonly addresses: readonly {
    readonly ip: string;
    readonly kernel: string;
    readonly refusal?: string;
    readonly inDns?: boolean;
  }[];
  readonly backends: readonly BackendRow[];
  /** The trace from the label to a backend. */
  readonly hops: readonly Hop[];
}

/** One recorded change. */
export interface HistoryEntry {
  /** Time of the change, by the agent's clock. */
  readonly at: number;
  readonly kind: HistoryKind;
  /** The name of the affected node, task or service. */
  readonly object: string;
  readonly text: string;
  /** The name or address of the node on which the change occurred, if relevant. */
  readonly where?: string;
  /** The UI path of the object, such as `nodes/n1-…`. */
  readonly link?: string;
  readonly condition: Condition;
}

export const HISTORY_KINDS = ["node", "overlay", "task", "drain", "problem", "agent", "repair", "certificate"] as const;
export type HistoryKind = (typeof HISTORY_KINDS)[number];

export interface HistoryMinute {
  /** Start of the minute. */
  readonly at: number;
  /** Total number of changes. `bad` counts those whose condition is not `ok`. */
  readonly changes: number;
  readonly bad: number;
}

export interface HistoryView {
  /** The start of the last minute in the chart. `minutes` covers the hour that ends with it. */
  readonly last: number;
  readonly minutes: readonly HistoryMinute[];
  /** Newest first. */
  readonly entries: readonly HistoryEntry[];
  readonly total: number;
  /** Number of changes that were counted but not stored. */
  readonly omitted: number;
}

export interface SearchResult {
  readonly kind:
    | "node"
    | "task"
    | "ended"
    | "vip"
    | "network"
    | "hostname"
    | "dns"
    | "group"
    | "policy"
    | "certificate";
  readonly name: string;
  /** Details that distinguish this result from others. */
  readonly text: string;
  readonly link: string;
  /** The time at which an ended workload ended. */
  readonly at?: number;
}

export interface SearchView {
  readonly found: readonly SearchResult[];
  readonly total: number;
}

/** A DNS response with the origin of each record. */
export interface NameView {
  readonly asked: string;
  readonly type: string;
  /** The queried name after alias resolution. */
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
  /** The upstream resolvers, if the name is external. */
  readonly upstreams: readonly Upstream[];
  readonly reason?: string;
  /** The findings about the upstream resolvers. */
  readonly findings: readonly Problem[];
}

/** The response of `/ui/data/dns/lookup`, which the UI requests once for each name. */
export interface LookupView {
  /** The upstream response, if the name is external. */
  readonly external?: {
    readonly status: string;
    readonly records: readonly Pick<NameView["records"][number], "name" | "type" | "ttl" | "data">[];
    readonly reason?: string;
  };
  /** Similar local names, if the name does not resolve. */
  readonly suggestions: readonly string[];
  /** Workloads with a matching name that have no records. */
  readonly tasks: readonly Link[];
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

/** The status of the local DNS server. */
export interface NamesView {
  readonly listening: readonly string[];
  readonly waiting: readonly string[];
  readonly problems: readonly string[];
  readonly zones: readonly { readonly zone: string; readonly names: number; readonly records: number }[];
  /** Upstream resolvers by forward zone. The zone `.` is the default. */
  readonly forwarded: readonly { readonly zone: string; readonly upstreams: readonly Upstream[] }[];
}

/** Traffic that policies refused or audited. The replicas of a service are one client or server. */
export interface DenialRow {
  readonly key: string;
  readonly client: OptionalLink;
  readonly server: OptionalLink;
  readonly port: string;
  readonly direction: string;
  /** Also states the outcome under the current policies, if that differs. */
  readonly outcome: string;
  readonly policies: readonly Link[];
  readonly count: number;
  readonly lastAt: number;
}

/** The latest of `total` denials. */
export interface DenialList {
  readonly rows: readonly DenialRow[];
  readonly total: number;
  readonly coverage: Coverage;
}
