// The data model of network policy. All values are plain JSON in canonical form: lists of values are sorted and
// unique, and addresses are canonical text. Equal selectors, peers and rules therefore have equal JSON.

export type Direction = "ingress" | "egress";
export const DIRECTIONS: readonly Direction[] = ["ingress", "egress"];

export type PolicyProtocol = "tcp" | "udp" | "sctp";

/** An `audit` policy only records the connections that it would refuse. It never allows or refuses one. */
export type PolicyMode = "enforce" | "audit";

export interface Policy {
  /** Unique in the cluster. */
  readonly name: string;
  readonly description?: string;
  readonly mode: PolicyMode;
  /** The workloads that the policy applies to. */
  readonly tasks: Selector;
  /** If absent, the policy does not affect this direction. An empty list allows nothing. */
  readonly ingress?: readonly Rule[];
  readonly egress?: readonly Rule[];
  readonly tests: readonly PolicyTest[];
}

/** Matches if the workload has one of `values`. If negated, matches if it has none, which includes having no value. */
export interface Match {
  readonly values: readonly string[];
  readonly negated: boolean;
}

/** All conditions must match. An empty selector matches every workload, but no node and no external address. */
export interface Selector {
  /** See service-selector.ts. */
  readonly service?: Match;
  readonly framework?: Match;
  readonly name?: Match;
  readonly network?: Match;
  readonly group?: Match;
  readonly labels?: Readonly<Record<string, Match>>;
}

/** Allows connections that match one of `peers` and one of `ports`. Neither list is ever empty. */
export interface Rule {
  /** Clients in an ingress rule, servers in an egress rule. If absent, every peer matches. */
  readonly peers?: readonly Peer[];
  /** If absent, every port and protocol matches, including ICMP. */
  readonly ports?: readonly PortRule[];
}

export type Peer =
  | { readonly kind: "tasks"; readonly selector: Selector }
  /** Every address of every node, including tunnel addresses and bridge gateways. */
  | { readonly kind: "nodes" }
  /** Prefixes without host bits. They match by address alone, so they also match workloads and nodes. */
  | { readonly kind: "addresses"; readonly ranges: readonly string[]; readonly except: readonly string[] };

/** Always refers to the server's container port, after any translation. A whole protocol is the range 0 to 65535. */
export type PortRule =
  | { readonly kind: "range"; readonly protocol: PolicyProtocol; readonly first: number; readonly last: number }
  /** Matches only if the server is a workload that has a port with this name and protocol. */
  | { readonly kind: "name"; readonly protocol: PolicyProtocol; readonly name: string };

/** The properties that selectors match. */
export interface Identity {
  /** The workload's service and group. `groups` has the Mesos network groups. */
  readonly service?: string;
  readonly serviceGroup?: string;
  /** Set for a Nomad allocation, which the framework `cni` has always selected, and still does. */
  readonly wasCni?: boolean;
  /** The workload's `legacy` names. */
  readonly framework?: string;
  readonly name?: string;
  readonly network?: string;
  readonly groups: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
}

/** The identity of a running workload. */
export interface Selectable extends Identity {
  /** Set only for a Docker or Podman container that labels have renamed, or whose image has selectable labels. */
  readonly origin?: Origin;
}

/** The parts of a container's identity that `ps` does not show. See variants.ts. */
export interface Origin {
  /** The `framework` and the `name` without labels. */
  readonly runtime: string;
  readonly name: string;
  /** The selectable labels that only the image supplies. */
  readonly imageLabels?: Readonly<Record<string, string>>;
}

export interface SubjectPort {
  readonly protocol: PolicyProtocol;
  readonly container: number;
  /** The published port on the node. */
  readonly host?: number;
  readonly name?: string;
}

/**
 * One workload on one network, so a container on two networks is two subjects. A host-mode task is not a
 * subject, because its traffic cannot be distinguished from its node's.
 */
export interface Subject extends Selectable {
  /** Unique in the cluster, and stable while the workload is on the network. */
  readonly id: string;
  /** The ID of the workload's node. */
  readonly node: string;
  readonly addresses: readonly string[];
  readonly ports: readonly SubjectPort[];
}

/** One end of a connection. A hypothetical end in a test has no address. */
export type ConnectionEnd =
  | { readonly kind: "workload"; readonly workload: Subject; readonly address?: string }
  | { readonly kind: "node"; readonly node: string; readonly address?: string }
  | { readonly kind: "external"; readonly address: string };

/** A connection after translation: `server` is the backend of a virtual IP or host port. */
export interface Connection {
  readonly client: ConnectionEnd;
  readonly server: ConnectionEnd;
  /** `icmp` stands for every protocol without ports. */
  readonly protocol: PolicyProtocol | "icmp";
  /** 0 for `icmp`. */
  readonly port: number;
}

/** The result for one direction: egress at the client, or ingress at the server. */
export type Decision =
  /** No policy selects this end in this direction, or the end is not a workload. */
  | { readonly outcome: "open" }
  /** The client is the server's own node, the workload connects to itself, or it uses a service of its node. */
  | { readonly outcome: "exempt"; readonly reason: "own-node" | "self" | "dns" | "mesos-agent" }
  /** `rule` is the index of the first matching rule, starting at 0. */
  | { readonly outcome: "allowed"; readonly policy: string; readonly rule: number; readonly mode: PolicyMode }
  /** These enforced policies select the end, and none of their rules matches. */
  | { readonly outcome: "refused"; readonly policies: readonly string[] }
  /** Only these audit policies select the end, and none of their rules matches. The connection passes. */
  | { readonly outcome: "audited"; readonly policies: readonly string[] };

export interface Verdict {
  /** False if either direction is `refused`. */
  readonly allowed: boolean;
  readonly egress: Decision;
  readonly ingress: Decision;
}

/** One end of a test: hypothetical workloads that match a selector, another node, or an address outside the cluster. */
export type TestEnd =
  | { readonly kind: "task"; readonly selector: Selector }
  | { readonly kind: "nodes" }
  | { readonly kind: "address"; readonly address: string };

/** An assertion in a policy. An absent end stands for the tasks that the policy selects. */
export interface PolicyTest {
  readonly from?: TestEnd;
  readonly to?: TestEnd;
  /** `tcp/80`, `tcp/NAME` or `icmp`. */
  readonly port: string;
  readonly expect: "allowed" | "refused";
}

/** The policies of the cluster at one point in time. */
export interface PolicySet {
  /** Identifies the content. Empty if there are no policies. */
  readonly revision: string;
  /** Sorted by name. A policy is the same object in consecutive sets unless it changed. */
  readonly policies: readonly Policy[];
}

export const NO_POLICIES: PolicySet = { revision: "", policies: [] };
