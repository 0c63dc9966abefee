/**
 * The severities, most severe first. `failing` means that clients are affected. `degraded` means that performance or
 * resilience is reduced. `notice` means that the problem has no impact yet, or may be intended.
 */
export const SEVERITIES = ["failing", "degraded", "notice"] as const;
export type Severity = (typeof SEVERITIES)[number];

/**
 * `network` means that a node, or a path or service that dcos-net provides, is at fault. `application` means that a
 * workload or its definition is at fault, and that the network works.
 */
export const AREAS = ["network", "application"] as const;
export type Area = (typeof AREAS)[number];

/**
 * An object that a finding is about. `id` is the node ID, the virtual IP as in its label (`web.marathon:80`), the task
 * ID, the network name, the hostname, the certificate's file name, or the upstream resolver's endpoint.
 */
export interface Subject {
  readonly type: "node" | "vip" | "task" | "network" | "hostname" | "certificate" | "upstream";
  readonly id: string;
}

export function subjectsOf(type: Subject["type"], ...ids: readonly string[]): Subject[] {
  return ids.map((id) => ({ type, id }));
}

/** A detected problem with its cause and suggested fix. Shared by `status`, `trace`, the HTTP API and the web UI. */
export interface Finding {
  /** Stable identifier of the rule, such as `tunnel-silent`, for use in scripts and alerts. */
  readonly kind: string;
  readonly severity: Severity;
  readonly area: Area;
  /** The objects that have the problem. A finding about the path to a peer names the peer. */
  readonly subjects: readonly Subject[];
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
  /**
   * Set if the problem stops a whole path. `tunnel` means that a firewall rule or a route keeps packets out of the
   * tunnel. `containers` means that local containers cannot reach the containers of the node in `subjects`.
   */
  readonly blocks?: "tunnel" | "containers";
  /** Set if the finding reports only an effect. Its remedy is a way to find the cause, such as `dcos-net trace`. */
  readonly isSymptom?: true;
  /** Set if the finding is about traffic that these network policies refuse. Such a finding is always a notice. */
  readonly policies?: readonly string[];
}

/** Sorts by severity, then causes before symptoms, then by age, because the oldest is the most likely root cause. */
export function compareFindings(a: Finding, b: Finding): number {
  return (
    SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity) ||
    Number(a.isSymptom === true) - Number(b.isSymptom === true) ||
    Date.parse(a.since) - Date.parse(b.since)
  );
}

/** Formats a finding as a single line. */
export function formatFinding({ object, cause }: Pick<Finding, "object" | "cause">): string {
  return `${object}: ${cause}`;
}

/** Returns true if the finding makes the node unhealthy. */
export function isNetworkFailure({ severity, area }: Pick<Finding, "severity" | "area">): boolean {
  return severity === "failing" && area !== "application";
}

export function isApplicationFailure({ severity, area }: Pick<Finding, "severity" | "area">): boolean {
  return severity === "failing" && area === "application";
}
