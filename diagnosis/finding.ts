/**
 * The severities, most severe first. `failing` means that clients are affected. `degraded` means that performance or
 * resilience is reduced. `notice` means that the problem has no impact yet.
 */
export const SEVERITIES = ["failing", "degraded", "notice"] as const;
export type Severity = (typeof SEVERITIES)[number];

/** A detected problem with its cause and suggested fix. Shared by `status`, `trace`, the HTTP API and the web UI. */
export interface Finding {
  /** Stable identifier of the rule, such as `tunnel-silent`, for use in scripts and alerts. */
  readonly kind: string;
  readonly severity: Severity;
  /** The affected node, virtual IP, address or file. */
  readonly object: string;
  /** One sentence, without a final period. */
  readonly cause: string;
  /** The suggested fix. Commands in backticks can be run as written. */
  readonly remedy: string;
  /** Earliest known occurrence (RFC 3339, UTC). */
  readonly since: string;
  /** ID of the node that reported the problem or needs the fix. Omitted for the local node. */
  readonly owner?: string;
  /** The effect on clients. Always present if the severity is `failing`. */
  readonly impact?: string;
}

/** Sorts by severity, then by age, because the oldest finding is the most likely root cause. */
export function compareFindings(a: Finding, b: Finding): number {
  return SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity) || Date.parse(a.since) - Date.parse(b.since);
}

/** Formats a finding as a single line. */
export function formatFinding({ object, cause }: Pick<Finding, "object" | "cause">): string {
  return `${object}: ${cause}`;
}
