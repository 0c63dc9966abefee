import type { HistogramValues } from "../lib/collections/histogram.ts";
import type { ListenerReport } from "../lib/listeners/stats.ts";
import type { Alias } from "./answer.ts";
import type { ForwardExplanation, ForwarderStatus } from "./forward/forwarder.ts";
import type { ExternalAnswer } from "./forward/lookup.ts";
import type { Name } from "./name.ts";
import type { DnsRecord } from "./record.ts";
import type { NameTrace } from "./trace.ts";
import type { ZoneCount } from "./zones.ts";

/** A read-only view of the DNS server for the HTTP API and the CLI. */
export interface DnsState {
  readonly aliases: readonly Alias[];
  /** Resolves a name in the local zones, following aliases. */
  readonly answers: (name: Name, type: number) => readonly DnsRecord[];
  /** Iterates over all local records. Concurrent changes may or may not be included. */
  readonly records: () => Iterator<DnsRecord>;
  /** Traces a name's records to the facts that produced them. */
  readonly trace: (name: Name, type: number) => NameTrace;
  /** Describes how an external name is forwarded. Returns undefined if it has no upstreams. */
  readonly explain: (name: Name, type: number) => Promise<ForwardExplanation | undefined>;
  /** Queries the upstreams for an external name, or answers from the cache. */
  readonly lookUp: (name: Name, type: number) => Promise<ExternalAnswer | undefined>;
  /** Returns a report that can be 2 s old, unless `refresh` has just resolved. */
  readonly report: () => DnsReport;
  readonly refresh: () => Promise<void>;
  /** Returns the recent repairs of the DNS device and rules, newest first. */
  readonly repairs?: () => readonly DnsRepair[];
  /** Returns the addresses of the upstreams of all forward zones. */
  readonly upstreams: () => readonly string[];
  readonly process: () => ProcessState;
  /** Returns the error that has kept this node's Mesos-DNS from loading its first records. */
  readonly mesosLoadFailure?: () => string | undefined;
  /** Returns the Mesos masters that this node's Mesos-DNS knows. */
  readonly mesosMasters?: () => readonly { readonly host: string }[];
  /** Returns the seconds for which a backlog of changes has not reached the DNS process, or 0. */
  readonly lagSeconds?: () => number;
  /** Returns name and record counts by zone. */
  readonly zoneCounts: () => ReadonlyMap<Name, ZoneCount>;
  readonly times: () => readonly ForwardTimes[];
  readonly listeners: () => readonly ListenerReport[];
}

export interface ProcessState {
  readonly isServing: boolean;
  /** True until the first process answers or fails. False while its predecessor answers. */
  readonly isStarting?: boolean;
  readonly problem?: string | undefined;
}

/** The response times and the failure count of a forward zone. */
export interface ForwardTimes {
  readonly zone: Name;
  readonly durations: HistogramValues;
  readonly failures: number;
  /** The time since the last failure. Absent before the first one. */
  readonly failureAgeMs?: number | undefined;
}

export interface DnsRepair {
  /** Unix time in milliseconds. */
  readonly at: number;
  readonly objects: readonly string[];
}

/** The DNS server's status. */
export interface DnsReport {
  /** Bound endpoints, such as `198.51.100.1:53`. */
  readonly listening: readonly string[];
  /** Configured endpoints that are not bound yet. */
  readonly waiting: readonly string[];
  /** Current problems with addresses, rules or resolv.conf. */
  readonly problems: readonly string[];
  readonly workers: number;
  /** Entry count and memory use of the workers' shared table. */
  readonly fastNames: number;
  readonly fastBytes: number;
  /** Number of queries answered on the fast path. */
  readonly fastAnswers: number;
  readonly forwarding: ForwarderStatus;
}
