import type { OverlayNetwork } from "../../cluster/allocation/network.ts";
import type { MasterControl } from "../../cluster/allocation/operations.ts";
import type { Registry } from "../../cluster/allocation/registry.ts";
import type { StatusOf } from "../../cluster/allocation/state-json.ts";
import type { CniServerReport } from "../../containers/cni-server/rules.ts";
import type { MigrationReport, PublisherReport } from "../../dcos/agent/findings.ts";
import type { MigrationOperations } from "../../dcos/api/migration.ts";
import type { CaptureOperations } from "../../diagnosis/evidence/model.ts";
import type { History } from "../../diagnosis/history.ts";
import type { PathObservation } from "../../diagnosis/observations.ts";
import type {
  PeerProbeBody,
  PeerProbeRequest,
  UdpFlowsBody,
  UdpFlowsRequest,
} from "../../diagnosis/paths/agent/peer-probe.ts";
import type { ServiceMapState } from "../../diagnosis/traffic/api/service-map.ts";
import type { DnsState } from "../../dns/report.ts";
import type { DrainFact } from "../../facts/fact.ts";
import type { PoolBody } from "../../facts/kinds/pool.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { MemberStatus } from "../../gossip/membership.ts";
import type { TransportCounts } from "../../gossip/transport.ts";
import type { BindingsState } from "../../l4lb/api/bindings.ts";
import type { VipState } from "../../l4lb/report.ts";
import type { DefinitionResult } from "../../l7lb/edge-lb/report.ts";
import type { L7State } from "../../l7lb/report.ts";
import type { TlsReport } from "../../l7lb/tls/report.ts";
import type { ListenerReport } from "../../lib/listeners/stats.ts";
import type { LoopStatus } from "../../lib/loop.ts";
import type { PendingRetry } from "../../lib/retries.ts";
import type { IsolationObservation } from "../../overlay/agent/isolation/rules.ts";
import type { NetworksState } from "../../overlay/api/networks.ts";
import type { EncryptionState } from "../../overlay/encryption/api/encryption.ts";
import type { OverlayMetrics } from "../../overlay/metric.ts";
import type { PolicyState } from "../../policy/api/policies.ts";
import type { Finding } from "../health/finding.ts";
import type { ObservedDefinition } from "../health/rules/definition.ts";
import type { SettingsState } from "./settings.ts";

/** The agent's state and operations as exposed to the HTTP API. All getters return current values from memory. */
export interface ApiState extends FeatureState {
  /** Returns Unix time in milliseconds. Used to calculate ages. */
  readonly now: () => number;
  /** The merged facts of the cluster. */
  readonly facts: () => Snapshot;
  readonly self: SelfState;
  /**
   * True once the initial sync has completed, and from then on. Until the sync completes, no node is considered dead.
   */
  readonly isSettled: () => boolean;
  /** All gossip members, including this node, in no particular order. A static cluster lists only this node. */
  readonly members: () => Iterable<MemberState>;
  /** Undefined unless this node is a master. */
  readonly master: () => MasterState | undefined;
  /** Undefined in a static cluster. */
  readonly masters?: () => MasterControl | undefined;
  /** Returns the overlay status that a node has published. */
  readonly statusOf: StatusOf;
  /** Undefined in a static cluster. */
  readonly gossip: () => GossipState | undefined;
  /** The latest version of each pool, including deleted pools, by name. */
  readonly pools: () => ReadonlyMap<string, Omit<PoolBody, "name">>;
  /**
   * Stores a JSON pool definition with the IDs of its selected nodes, or deletes the pool if `document` is undefined.
   * Rejects with a NetError.
   */
  readonly writePool: (name: string, document: string | undefined, nodes?: readonly string[]) => Promise<void>;
  /**
   * Returns another node's result for the pool definition with the timestamp `at`, or undefined if that node does not
   * serve the pool. If `waits` is true, the node first waits for its final result. Rejects with a NetError.
   */
  readonly queryPool: (
    node: string,
    query: { readonly name: string; readonly at: number },
    waits: boolean,
  ) => Promise<DefinitionResult | undefined>;
  /** Drains a node or task and returns the published fact. Throws a NetError `invalid`. */
  readonly drain: (target: DrainFact["body"]["target"], id: string) => DrainFact;
  /** Cancels a drain that this node created. */
  readonly undrain: (target: DrainFact["body"]["target"], id: string) => void;
  /** Failed operations that are being retried. */
  readonly unfinished: () => readonly PendingRetry[];
  /** The task sources that this node runs. */
  readonly sources: () => Iterable<SourceState>;
  /**
   * Removes decommissioned nodes. Releases their allocations, persists the change, and then removes the nodes from
   * gossip. Ignores unknown IDs.
   * Works on any node. Rejects with a NetError `busy` if a node is alive.
   */
  readonly forget: (ids: readonly string[]) => Promise<void>;
}

/** The part of the state that running features provide. */
export interface FeatureState {
  /** Absent in a static cluster. */
  readonly trust?: TrustOperations | undefined;
  readonly definition: () => DefinitionState | undefined;
  /** Returns the content of a backup file. */
  readonly backUp: () => Promise<object>;
  /** Restores the backup that the CLI has staged under this ID, and returns a summary. */
  readonly restore: (id: string) => Promise<object>;
  readonly encryption?: EncryptionState | undefined;
  readonly overlay: () => OwnOverlayState;
  readonly settings: () => SettingsState;
  /** The settings that change API responses. If absent, their defaults apply. */
  readonly responseSettings?: () => {
    readonly health_scope: "network" | "all";
    readonly l7_ignore: string;
    readonly l7_pool_errors: "fail" | "warn";
  };
  readonly bindings: () => BindingsState;
  readonly networks: () => NetworksState;
  readonly policy: () => PolicyState;
  /** Returns undefined unless the cluster has an isolated overlay. */
  readonly isolation?: () => IsolationObservation | undefined;
  /** Returns the Mesos agent's address and port if isolation recently refused a connection to it. */
  readonly blockedMesosAgent?: () => string | undefined;
  /** Returns the error with which the Mesos agent refuses to list its flags, if it does. */
  readonly mesosFlagsRefusal?: () => string | undefined;
  readonly serviceMap?: ServiceMapState | undefined;
  readonly dcosCluster: () => MigrationOperations;
  readonly probeFromPeer: (request: PeerProbeRequest) => Promise<PeerProbeBody>;
  readonly countUdpFlows: (request: UdpFlowsRequest) => Promise<UdpFlowsBody>;
  /** Undefined if DNS is disabled. */
  readonly dns: () => DnsState | undefined;
  /** Absent unless the host was migrated from DC/OS or has a public address or cluster ID setting. */
  readonly hostMetadata?: HostMetadataState | undefined;
  /** Undefined if layer 4 load balancing is disabled. */
  readonly vips: () => VipState | undefined;
  /** Undefined if layer 7 load balancing is disabled. */
  readonly l7: () => L7State | undefined;
  /** The layer 7 certificates, if any. */
  readonly tls: () => TlsReport | undefined;
  /** Undefined if the CNI server is disabled. */
  readonly cniServer: () => CniServerReport | undefined;
  /** The DC/OS daemon that publishes this host's tasks. Undefined unless the host was migrated from DC/OS. */
  readonly publisher: () => PublisherReport | undefined;
  /** Undefined unless the host was migrated from DC/OS. */
  readonly migration: () => MigrationReport | undefined;
  /** Connection counts for the listeners of the agent process. */
  readonly listeners: () => readonly ListenerReport[];
  /** The addresses whose VXLAN packets were recently dropped. */
  readonly droppedTunnelSources?: () => readonly string[];
  /** Kernel captures of single flows. */
  readonly captures: () => CaptureOperations;
  /** Tunnel probe results for each peer. */
  readonly paths: () => readonly PathObservation[];
  /** The current findings, most severe first. Without `all`, a missing finding does not prove health. */
  readonly findings: (extent?: "all") => readonly Finding[];
  /** The changes of the last 24 hours. */
  readonly history: () => History;
}

/** The state of features that are disabled or have not started. */
export const INITIAL_FEATURE_STATE: FeatureState = {
  definition: () => undefined,
  backUp: () => notStarted("definition"),
  restore: () => notStarted("definition"),
  overlay: () => notStarted("overlay"),
  settings: () => notStarted("settings"),
  bindings: () => notStarted("bindings"),
  networks: () => notStarted("network"),
  policy: () => ({ observe: () => undefined, observeAudit: () => undefined, load: () => notStarted("policy") }),
  dcosCluster: () => notStarted("dcos-cluster"),
  countUdpFlows: () => notStarted("peer-probe"),
  probeFromPeer: () => notStarted("peer-probe"),
  dns: () => undefined,
  vips: () => undefined,
  l7: () => undefined,
  tls: () => undefined,
  cniServer: () => undefined,
  publisher: () => undefined,
  migration: () => undefined,
  listeners: () => [],
  captures: () => notStarted("evidence"),
  paths: () => [],
  findings: () => [],
  history: () => notStarted("diagnosis"),
};

function notStarted(feature: string): never {
  throw new Error(`feature ${feature} has not started`);
}

export interface HostMetadataState {
  /** The DC/OS cluster's public key in z-base-32, if known. */
  readonly clusterId: () => string | undefined;
  /** The hosts that the publisher knows, migrated or not. Never rejects. */
  readonly daemonHosts: () => Promise<readonly DaemonHost[]>;
}

/** An entry of the DC/OS daemon's `GET /v1/nodes`. */
export interface DaemonHost {
  readonly private_ip: string;
  readonly public_ips: readonly string[];
  readonly hostname: string;
  readonly updated: string;
}

/** This node. */
export interface SelfState {
  /** The owner ID in this node's facts. */
  readonly id: string;
  readonly name: string;
  readonly role: "master" | "agent";
  /** The underlay address in canonical form, without a port. */
  readonly address: string;
  /** The agent's start time, in Unix milliseconds. */
  readonly startedAt: number;
}

export interface MemberState {
  /** The node ID, which is also the gossip member name. */
  readonly id: string;
  /** The gossip endpoint, such as `10.0.0.1:62501`. */
  readonly address: string;
  readonly status: MemberStatus;
  /**
   * Time of the last status change, in Unix milliseconds. If the status is `remembered`, this is the time at which the
   * previous run of the agent saved its state.
   */
  readonly since: number;
}

/** State that only masters have. */
export interface MasterState {
  /** The overlay configuration in effect. */
  readonly network: OverlayNetwork;
  /** Set while this master is the leader. */
  readonly leading: { readonly epoch: number; readonly registry: Registry } | undefined;
  /** An error message if this master cannot lead or its configuration is not in effect. */
  readonly problem: string | undefined;
}

/** The state of the overlay on this node. */
export interface OwnOverlayState {
  /** True if the cluster has a closed overlay. */
  readonly hasClosedOverlay?: boolean;
  /** Number of times the assignment was applied to the kernel. */
  readonly attempts: number;
  readonly metrics: Readonly<OverlayMetrics>;
  readonly loop: LoopStatus;
  /** The error and suggested fix if the last reconciliation pass failed. */
  readonly failure?: { readonly said: string; readonly remedy?: string };
  /** Conflicts, and parts of the overlay definition that this node cannot apply. */
  readonly warnings: readonly string[];
  /** Recent drift repairs, newest first. */
  readonly repaired: readonly { readonly at: string; readonly objects: readonly string[] }[];
  /** The path of each repaired sysctl, keyed by its entry in `repaired`. */
  readonly repairedSysctls?: ReadonlyMap<string, string>;
}

/** This node's copy of the cluster definition. */
export interface DefinitionState extends ObservedDefinition {
  readonly records: number;
  readonly bytes: number;
  readonly digest: number;
  readonly exchanges: { readonly succeeded: number; readonly failed: number };
}

export interface GossipState {
  readonly counts: Readonly<TransportCounts>;
  /** Number of updates that are still being broadcast. */
  readonly pendingRumors: number;
  /** The factor by which gossip currently extends its timeouts, from 1 to 9. */
  readonly slowness: number;
  /** Total number of facts rejected because they were malformed or had the wrong owner. */
  readonly refusedFacts: number;
  /** Total number of facts and members rejected for exceeding a limit (`refused` events). */
  readonly overLimit: number;
  /** Total number of packets from another node that uses this node's ID (`conflict` events). */
  readonly nameConflicts: number;
  /** True while another node uses this node's ID. */
  readonly hasNameConflict: boolean;
}

/** A task source, such as `file`, `docker` or `mesos-agent`. */
export interface SourceState {
  readonly name: string;
  /** The current number of tasks. */
  readonly tasks: number;
  /** The current error, if any. */
  readonly problem: string | undefined;
}

/** Commands for cluster secrets and node identities. */
export interface TrustOperations {
  report(): object;
  rejection(): { readonly said: string; readonly remedy: string } | undefined;
  rotate(): Promise<void>;
  remove(node: string, force: boolean): Promise<void>;
  trust(node: string, publicKey: string): Promise<void>;
}
