import type { Denial, DenialFilter } from "../denials/denial.ts";
import type { PolicyDocument } from "../format.ts";
import type { Decision } from "../model.ts";
import type { TestResult } from "../tests.ts";

export interface DenialEntry extends Omit<Denial, "lastSeen"> {
  /** RFC 3339. */
  readonly lastSeen: string;
  /** The names of up to five nodes that recorded the traffic. */
  readonly nodes: readonly string[];
  /** The outcome under the current policies. */
  readonly current: Decision["outcome"];
}

/** A node whose traffic is missing from a result, wholly or in part. */
export interface IncompleteNode {
  readonly id: string;
  readonly name: string;
  readonly state: "no-response" | "not-enforcing" | "overflowed";
  readonly cause: string;
}

export interface AuditCoverage {
  /** The number of nodes that returned their records. */
  readonly responded: number;
  readonly incomplete: readonly IncompleteNode[];
}

/** The response of `GET /v1/policy/denials`. */
export interface DenialsBody extends AuditCoverage {
  /** The number of matching entries, including those beyond the limit. */
  readonly total: number;
  /** Latest first. */
  readonly denials: readonly DenialEntry[];
}

/** The response of `GET /v1/policy/suggestions`. */
export interface SuggestionsBody extends AuditCoverage {
  readonly policies: readonly PolicyDocument[];
  /** The audited traffic that the policies do not allow, by reason. */
  readonly omitted: readonly { readonly reason: string; readonly traffic: readonly string[] }[];
  readonly failedTests: readonly TestResult[];
}

export interface AuditOperations {
  listDenials(filter: DenialFilter, limit: number): Promise<DenialsBody>;
  suggest(filter: Pick<DenialFilter, "policy" | "maxAgeMs">, enforce: boolean): Promise<SuggestionsBody>;
}

/** This node's figures, as of the last reading of the kernel's counters. */
export interface AuditObservation {
  /** Refused packets and audited connections since the agent started, by direction. */
  readonly totals: Readonly<Record<Denial["outcome"], Readonly<Record<Denial["direction"], number>>>>;
  readonly records: number;
  readonly fullSets: number;
  /** The local workloads whose labels exceed the limits, as `NAME.FRAMEWORK`. */
  readonly truncated: readonly string[];
  /** The local workloads whose connections to the Mesos agent were recently refused. */
  readonly deniedExecutors?: readonly string[];
  /** The policies that refuse `deniedExecutors`. */
  readonly executorPolicies?: readonly string[];
}
