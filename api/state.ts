import type { Finding } from "../diagnosis/finding.ts";
import type { PathSeen } from "../diagnosis/observations.ts";
import type { DnsState } from "../dns/report.ts";
import type { DrainFact, PoolFact } from "../facts/fact.ts";
import type { Snapshot } from "../facts/view.ts";
import type { MemberStatus } from "../gossip/membership.ts";
import type { TransportCounts } from "../gossip/transport.ts";
import type { VipState } from "../l4lb/report.ts";
import type { L7State } from "../l7lb/report.ts";
import type { TlsReport } from "../l7lb/tls/report.ts";
import type { LoopStatus } from "../lib/loop.ts";
import type { Unfinished } from "../lib/retries.ts";
import type { OverlayNetwork } from "../overlay/leader/network.ts";
import type { Registry } from "../overlay/leader/registry.ts";
import type { StatusOf } from "../overlay/leader/state-json.ts";
import type { OverlayMetrics } from "../overlay/metric.ts";
import type { History } from "./history.ts";

/**
 * What the HTTP API is handed of a running agent: what it knows, as plain data, and what it may be asked to do. Every
 * function answers at once from memory, with the state at that moment.
 */
export interface ApiState extends FeatureState {
  /** Wall clock, milliseconds since 1970: what ages are counted from. */
  readonly now: () => number;
  /** The merged facts of the cluster. */
  readonly facts: () => Snapshot;
  readonly self: SelfState;
  /** True once it is known who is there: until then no node counts as gone. Stays true. */
  readonly isSettled: () => boolean;
  /** Every member that gossip knows of, this node included, in any order; in a static cluster this node alone. */
  readonly members: () => Iterable<MemberState>;
  /** Undefined on nodes that are no masters. */
  readonly master: () => MasterState | undefined;
  /** How an overlay stands on a node, by the node's status fact. */
  readonly statusOf: StatusOf;
  /** Undefined in a static cluster, whose nodes hear nothing of each other. */
  readonly gossip: () => GossipState | undefined;
  /** The latest word on each pool document, deleted ones included, by name. */
  readonly pools: () => ReadonlyMap<string, PoolFact>;
  /** Writes a pool document (JSON), or deletes the pool. Throws a NetError. */
  readonly writePool: (name: string, document: string | undefined) => void;
  /** Drains a node or a task (`DrainBody`), from now on; gives the fact that says so. Throws a NetError `invalid`. */
  readonly drain: (target: DrainFact["body"]["target"], id: string) => DrainFact;
  /** Calls off what this node was asked to drain. */
  readonly undrain: (target: DrainFact["body"]["target"], id: string) => void;
  /** What failed and is tried again. */
  readonly unfinished: () => readonly Unfinished[];
  /** The task sources that this node runs. */
  readonly sources: () => Iterable<SourceState>;
  /**
   * Takes nodes that are gone for good out of the cluster: frees what they hold (`OverlayLeader.forget`), and when that
   * is stored, takes them out of gossip (`GossipNode.forget`). Nodes that are unknown are ignored. Rejects with a
   * NetError, and frees nothing: `busy` when one of them may be alive, `unavailable` when this node doesn't lead, or
   * when the store fails.
   */
  readonly forget: (ids: readonly string[]) => Promise<void>;
}

/** The part of the state that running features provide. */
export interface FeatureState {
  readonly overlay: () => OwnOverlayState;
  /** The DNS server of this node; undefined when it is switched off. */
  readonly dns: () => DnsState | undefined;
  /** Undefined where virtual IPs are off. */
  readonly vips: () => VipState | undefined;
  /** Undefined where layer 7 is off. */
  readonly l7: () => L7State | undefined;
  /** Certificates of the balancers of layer 7; undefined where there are none. */
  readonly tls: () => TlsReport | undefined;
  /** How probes through the tunnel go, by node. */
  readonly paths: () => readonly PathSeen[];
  /** What is wrong here now, worst first, each with its cause and remedy. */
  readonly findings: () => readonly Finding[];
  /** What became different in the last hour. */
  readonly history: () => History;
}

/** The state of features that are disabled or have not started. */
export const INITIAL_FEATURE_STATE: FeatureState = {
  overlay: () => notStarted("overlay"),
  dns: () => undefined,
  vips: () => undefined,
  l7: () => undefined,
  tls: () => undefined,
  paths: () => [],
  findings: () => [],
  history: () => notStarted("diagnosis"),
};

function notStarted(feature: string): never {
  throw new Error(`feature ${feature} has not started`);
}

/** This node. */
export interface SelfState {
  /** The id that its facts carry as owner. */
  readonly id: string;
  readonly name: string;
  readonly role: "master" | "agent";
  /** On the underlay, canonical text without port. */
  readonly address: string;
  /** Wall clock when the agent started, milliseconds since 1970. */
  readonly startedAt: number;
}

export interface MemberState {
  /** Name in gossip, which is the node's id. */
  readonly id: string;
  /** Where gossip reaches it: `10.0.0.1:62501`. */
  readonly address: string;
  readonly status: MemberStatus;
  /** Wall clock since when it has this status, milliseconds since 1970. `remembered`: when the snapshot was saved from
   *  which it is known. */
  readonly since: number;
}

/** What a master knows besides. */
export interface MasterState {
  /** The configuration of this master's own file. */
  readonly network: OverlayNetwork;
  /** Set while this master leads: `OverlayLeader`'s epoch and registry. */
  readonly leading: { readonly epoch: number; readonly registry: Registry } | undefined;
  /** Why it can't lead, or why its configuration isn't the one in force; undefined when all is well. */
  readonly problem: string | undefined;
}

/** This node's part of the overlay. */
export interface OwnOverlayState {
  /** How often this node's assignment was put into the kernel. */
  readonly attempts: number;
  readonly metrics: Readonly<OverlayMetrics>;
  readonly loop: LoopStatus;
  /** Why the last pass failed, and what to do; absent when it didn't. */
  readonly failure?: { readonly said: string; readonly remedy?: string };
  /** What this node can't have of the cluster's definition, and what is in the way, in sentences. */
  readonly warnings: readonly string[];
  /** The last times that changes by other programs were put right, newest first. */
  readonly repaired: readonly { readonly at: string; readonly objects: readonly string[] }[];
  /** The path of each repaired sysctl, keyed by its entry in `repaired`. */
  readonly repairedSysctls?: ReadonlyMap<string, string>;
}

export interface GossipState {
  readonly counts: Readonly<TransportCounts>;
  /** Rumors under way: `GossipNode.pendingRumors`. */
  readonly pendingRumors: number;
  /** 1 to 9: `GossipNode.slowness`. */
  readonly slowness: number;
  /** Facts of others that couldn't be read, or spoke for another node, since the start. */
  readonly refusedFacts: number;
  /** Facts or members beyond a bound that weren't taken, since the start: events `refused`. */
  readonly overLimit: number;
  /** Packets that another node sent under this node's name, since the start: events `conflict`. */
  readonly nameConflicts: number;
}

/** A source of tasks: `file`, `docker`, `mesos-agent`. */
export interface SourceState {
  readonly name: string;
  /** Tasks that it tells of now. */
  readonly tasks: number;
  /** What is wrong with it now, in a sentence; undefined when all is well. */
  readonly problem: string | undefined;
}
