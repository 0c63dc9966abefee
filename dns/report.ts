import type { Alias } from "./answer.ts";
import type { Explained, ForwarderStatus, ZoneTimes } from "./forward/forwarder.ts";
import type { Name } from "./name.ts";
import type { DnsRecord } from "./record.ts";
import type { NameTrace } from "./trace.ts";
import type { ZoneCount } from "./zones.ts";

/** The DNS server of this node as the HTTP API and commands show it: all that this gives is data. */
export interface DnsState {
  readonly aliases: readonly Alias[];
  /** What the local zones answer to a question, aliases followed; empty when that is nothing. */
  readonly answers: (name: Name, type: number) => readonly DnsRecord[];
  /** All records of the local zones. Those that come or go meanwhile may be among them or not. */
  readonly records: () => Iterator<DnsRecord>;
  /** The walk from a name back to facts. */
  readonly trace: (name: Name, type: number) => NameTrace;
  /** The upstreams of a name outside the local zones; undefined when it has none. */
  readonly explain: (name: Name, type: number) => Explained | undefined;
  readonly report: () => DnsReport;
  /** What each zone holds. */
  readonly zoneCounts: () => ReadonlyMap<Name, ZoneCount>;
  /** How long clients waited for names of others, by forward zone. */
  readonly times: () => ReadonlyMap<Name, ZoneTimes>;
}

/** How the DNS server of this node does. */
export interface DnsReport {
  /** Where it listens: `198.51.100.1:53`; without those that are unavailable yet. */
  readonly listening: readonly string[];
  /** Where it should listen besides, and doesn't. */
  readonly waiting: readonly string[];
  /** What is wrong with addresses, rules or resolv.conf; empty when all is well. */
  readonly problems: readonly string[];
  readonly workers: number;
  /** Names that workers answer by themselves, and the memory that these take, bytes. */
  readonly fastNames: number;
  readonly fastBytes: number;
  /** Queries that workers have answered by themselves. */
  readonly fastAnswers: number;
  /** How it goes with those who are asked about other names. */
  readonly forwarding: ForwarderStatus;
}
