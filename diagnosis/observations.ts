import type { ErrorSummary } from "../agent/health/error-summary.ts";
import type { UnreachableNode } from "../agent/health/unreachable.ts";
import type { MasterControl } from "../cluster/allocation/operations.ts";
import type { NodeProblem } from "../facts/kinds/node.ts";
import type { FirewallProgram } from "../firewall/host/allow.ts";
import type { ListeningSocket } from "../kernel/sockets/diag.ts";
import type { PendingRetry } from "../lib/scheduling/retries.ts";
import type { PathObservation } from "../services/reachability/observation.ts";
import type { DnsDrop } from "./firewall/dns.ts";
import type { DropRule } from "./firewall/ruleset.ts";
import type { PortExhaustion } from "./source-ports.ts";

/**
 * The input to diagnosis. Observations are plain data so that tests can describe any scenario. A field is omitted if it
 * was not collected, and then produces no findings.
 */
export interface Observations {
  /** The ID of this node. */
  readonly self?: string;
  readonly agent?: AgentObservation;
  /** The errors in the node's settings. An agent cannot start until they are corrected. */
  readonly invalidSettings?: readonly string[];
  /** True if DNS is enabled and no DNS process answers, so that only a running agent can restore DNS. */
  readonly dnsNeedsAgent?: boolean;
  /** The nftables tables that have lost their rules since the agent exited. */
  readonly lostTables?: readonly string[];
  /** True if the agent is starting the DNS process, and no other process answers meanwhile. */
  readonly isDnsStarting?: boolean;
  /** True if `dcos-net leave` has started on this host and has not finished. */
  readonly isLeaving?: boolean;
  /** True if an agent holds the run directory, but cannot write its status file there. */
  readonly isStatusOutdated?: boolean;
  readonly overlay?: OverlayObservation;
  readonly cluster?: ClusterObservation;
  readonly host?: HostResources;
  /** The interface that holds or last held the node's address. `isRunning` is true if the interface has a carrier. */
  readonly uplink?: { readonly name: string; readonly isUp: boolean; readonly isRunning: boolean } | undefined;
  /** Addresses of the uplink for which the policy routing rules do not reach the local table. */
  readonly undeliveredAddresses?: readonly UndeliveredAddress[];
  readonly uplinkProgram?: XdpProgram | undefined;
  /** Nodes that are unreachable by gossip and have not left the cluster. */
  readonly missing?: readonly UnreachableNode[];
  /** Other nodes whose underlay address is also assigned to this host. */
  readonly localPeerAddresses?: readonly LocalPeerAddress[];
  /** Tunnel paths to the nodes that are reachable by gossip or listed in the nodes file. */
  readonly paths?: readonly PathObservation[];
  /** Overlay subnets that the kernel does not route through the tunnel. */
  readonly misroutedSubnets?: readonly MisroutedSubnet[];
  /** Third-party firewall rules that drop cluster traffic. */
  readonly droppers?: readonly BlockingRule[];
  /** Third-party firewall rules that drop the DNS traffic between local containers and this node. */
  readonly dnsDroppers?: readonly DnsBlockingRule[];
  /** The layer 7 load balancer's ports that a third-party firewall closes. */
  readonly closedPorts?: readonly ClosedPort[];
  /** Local virtual IP backends that are not listening on their declared endpoint. */
  readonly missingListeners?: readonly ListenerMismatch[];
  /** Listeners of local tasks whose accept queue keeps overflowing. */
  readonly overflowingListeners?: readonly OverflowingListener[];
  /** IP addresses assigned to more than one local container. */
  readonly duplicateAddresses?: readonly DuplicateAddress[];
  /** Containers whose addresses are outside this node's subnets. */
  readonly outdatedAddresses?: readonly { readonly container: string; readonly address: string }[];
  readonly disconnectedContainers?: readonly DisconnectedContainer[];
  readonly containerFaults?: readonly ContainerFault[];
  /** The workloads at the addresses of the local containers that have a problem. */
  readonly containerHolders?: readonly AddressHolder[];
  /** Failed operations that are being retried. `since` is in Unix milliseconds. */
  readonly unfinished?: readonly PendingRetry[];
  readonly sources?: readonly SourceObservation[];
  /** Problems reported by other nodes that can affect the rest of the cluster. */
  readonly remoteFindings?: readonly RemoteFinding[];
}

/** The agent's state as observed by another process. */
export interface AgentObservation {
  /** Undefined if the agent has never run. */
  readonly pid?: number;
  readonly isAlive: boolean;
  /** Process state from proc_pid_stat(5), such as `T` (stopped by a signal) or `D` (disk wait). */
  readonly state?: string;
  /** Time since the last heartbeat. The agent writes one every few seconds. */
  readonly silentMs?: number;
  readonly runDir: string;
}

/** The reconciliation state of the local overlay. */
export interface OverlayObservation {
  readonly failuresInARow: number;
  /** The error from the last reconciliation pass. */
  readonly failure?: ErrorSummary;
  readonly hasSucceeded: boolean;
  /** Conflicts, and parts of the overlay definition that this node cannot apply. */
  readonly warnings: readonly string[];
  /** Allocation requests that the leader rejected. `overlay` is omitted if the whole request was rejected. */
  readonly refusals: readonly { readonly overlay?: string; readonly reason: string }[];
  /** Resources that another program changed in the last few minutes. `times` is the number of repairs. */
  readonly repairs: readonly {
    readonly object: string;
    readonly times: number;
    /** Path below /proc/sys, if the object is a sysctl. */
    readonly sysctl?: string | undefined;
  }[];
}

export interface ClusterObservation {
  /** True once the initial sync has completed. */
  readonly isSettled: boolean;
  /** True once the leader has allocated this node's tunnel address and subnets. */
  readonly hasAssignment: boolean;
  /** The error or pending condition reported by the cluster source. */
  readonly problem?: string;
  /** True if `problem` is that the host has no usable address. */
  readonly isAddressProblem?: boolean;
  /** True if `problem` is only that the node has no assignment yet. */
  readonly awaitsAssignment?: boolean;
  /**
   * Explains why this master cannot become the leader, or why the active overlay configuration differs from the
   * master's file.
   */
  readonly leadership?: string;
  /** Omitted in a static cluster. */
  readonly masters?: ReturnType<MasterControl["report"]>;
  /** True if another node uses this node's ID. */
  readonly hasDuplicateNodeId: boolean;
  /** Set if the other nodes reject this node's identity. */
  readonly rejection?: { readonly reason: string; readonly remedy: string } | undefined;
  /** Set if membership comes from a nodes file instead of gossip. */
  readonly isStatic?: true;
  /** Number of known nodes, excluding this one. */
  readonly others: number;
}

export interface HostResources {
  /** Directories to which the agent or its plugins cannot write. */
  readonly unwritableDirectories: readonly UnwritableDirectory[];
  /** File descriptor usage. `limit` is the soft limit and `hardLimit` is the hard limit. */
  readonly descriptors?: {
    readonly pid: number;
    readonly open: number;
    readonly limit: number;
    readonly hardLimit: number;
  };
}

export interface UnwritableDirectory {
  readonly path: string;
  readonly problem: "full" | "no inodes" | "read-only";
  /** The mount point of the directory's file system. */
  readonly mount: string;
}

export interface UndeliveredAddress {
  readonly address: string;
  readonly isNodeAddress: boolean;
  /** The rule that decides before the rule `lookup local`. Absent if `lookup local` is missing. */
  readonly earlierRule?: string | undefined;
}

export interface XdpProgram {
  readonly link: string;
  /** The keyword of `ip link set`, such as `xdpgeneric`. */
  readonly mode: string;
  readonly id: number;
  readonly name?: string | undefined;
  /** Unix time in milliseconds. Absent if the program was attached before the agent started. */
  readonly attachedAt?: number | undefined;
}

export interface LocalPeerAddress {
  readonly node: string;
  readonly name: string;
  /** The local address with its prefix length. */
  readonly prefix: string;
  readonly dev: string;
}

export interface MisroutedSubnet {
  /** ID of the node that owns the subnet. */
  readonly node: string;
  readonly name: string;
  readonly subnet: string;
  /** The overlay's full address range. */
  readonly range: string;
  /** Set if `subnet` is the node's tunnel endpoint, and `range` is the range of all endpoints. */
  readonly isEndpoint?: true;
  /** The actual outgoing interface. Omitted if the route rejects the packets. */
  readonly link?: string;
  /** The policy routing rule that selects the route's table. */
  readonly rule?: { readonly priority: number };
  /** The matching route, such as `9.0.0.0/8 dev tun0`. */
  readonly route?: string;
  /** True if the route covers only addresses of the overlay. */
  readonly isInRange?: boolean;
}

export interface ManagedDropRule extends DropRule {
  /** The firewall manager, which determines the command in the suggested fix. */
  readonly program: FirewallProgram;
}

export interface ClosedPort {
  readonly rule: ManagedDropRule;
  readonly link: string;
  readonly port: number;
}

export interface BlockingRule extends ManagedDropRule {
  /** The affected traffic. `containers` means container traffic to other nodes. */
  readonly traffic: "tunnel" | "gossip" | "containers";
  readonly port?: number;
  /** True if the rule drops packets that originate on this host. */
  readonly isOutgoing?: boolean;
  /** The links from which the rule drops forwarded packets. */
  readonly sourceLinks: readonly string[];
  /** The overlay bridges and tunnels, or their patterns. */
  readonly links: readonly string[];
}

export interface DnsBlockingRule extends DnsDrop, Pick<ManagedDropRule, "program"> {
  /** True if the rule affects containers' UDP queries to the first DNS address, so that they resolve no names. */
  readonly isOutage: boolean;
  readonly port: number;
  /** The links to allow: the overlay bridges, their patterns, or the loopback link. */
  readonly links: readonly string[];
}

export interface SourceObservation {
  readonly name: string;
  readonly problem?: string | undefined;
  readonly taskProblems?: readonly string[];
}

export interface RemoteFinding extends NodeProblem {
  readonly node: string;
  readonly name: string;
}

/** The endpoint on which a container is expected to listen. */
export interface ExpectedEndpoint {
  readonly address: string;
  readonly port: number;
  readonly protocol: "tcp" | "udp";
}

export interface ListenerMismatch extends ExpectedEndpoint {
  /** For example, `web.1`. */
  readonly task: string;
  readonly listening: readonly ListenerObservation[];
}

export interface OverflowingListener extends Pick<ListenerMismatch, "task" | "address" | "port"> {
  /** The maximum length of the accept queue. */
  readonly backlog: number;
}

export type ListenerObservation = Pick<ListeningSocket, "protocol" | "ip" | "port" | "isDual">;

export interface AddressHolder {
  readonly address: string;
  /** The task ID, or the container ID if the workload has no task. */
  readonly id: string;
  readonly isTask: boolean;
  /** `SERVICE.GROUP`. */
  readonly name: string;
}

export interface DuplicateAddress {
  readonly address: string;
  /** If one of the containers holds the lease for the address, that container comes first. */
  readonly containers: readonly {
    readonly id: string;
    readonly pid: number;
    readonly dev: string;
    readonly prefix: string;
  }[];
}

/** A fault inside a local container that currently causes failures. */
export interface ContainerFault {
  readonly container: string;
  readonly pid: number;
  readonly address: string | undefined;
  readonly problem:
    | { readonly type: "resolver"; readonly servers: readonly string[] }
    | { readonly type: "mtu"; readonly link: string; readonly mtu: number; readonly hostMtu: number }
    | ({ readonly type: "ports" } & PortExhaustion);
}

/** A local container that has lost part of its network configuration. */
export interface DisconnectedContainer extends Pick<ContainerFault, "container" | "address"> {
  /** A clause about the container, such as `its interface eth0 is down`. */
  readonly change: string;
  /** Set if the change is on the host. */
  readonly command?: string;
  /** Set if the container cannot have made the change on purpose, and no command on the host undoes it. */
  readonly remedy?: string;
}
