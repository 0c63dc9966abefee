import type { FoundDefinition } from "./definitions.ts";
import { redactCredentials } from "./redact.ts";

/** The result of `dcos-net l7 check`. These types are also its JSON output. */
export interface CheckReport {
  readonly mode: "agent" | "standalone";
  readonly groups: readonly string[];
  /** The HAProxy executable that validated the configuration, or null if HAProxy is not installed. */
  readonly haproxy: string | null;
  /** Findings about the settings, options and certificates, which affect all applications. */
  readonly settings: Findings;
  readonly results: readonly CheckResult[];
  readonly conflicts: readonly CheckConflict[];
  /** The inputs that could not be checked. */
  readonly errors: readonly InputError[];
  /** The files in the given directories that contain no definition. */
  readonly ignored: readonly string[];
  readonly summary: Readonly<Record<Verdict, number>>;
}

export type Verdict = "equivalent" | "differs" | "not-served" | "skipped";

export interface Finding {
  /** The label, field, option or file. */
  readonly at?: string | undefined;
  readonly problem: string;
  readonly remedy?: string | undefined;
  /** True if the finding does not affect traffic. The report lists such findings in `notes`, without this field. */
  readonly isNote?: boolean | undefined;
}

export interface Findings {
  readonly differences: readonly Finding[];
  /** Findings that do not affect traffic. */
  readonly notes: readonly Finding[];
}

export interface CheckResult extends Findings {
  /** `marathon-lb` is the application that runs marathon-lb itself. */
  readonly kind: FoundDefinition["kind"] | "marathon-lb";
  readonly id: string;
  /** The file name or URL. */
  readonly source: string;
  readonly verdict: Verdict;
  /** The reason for the verdict `skipped`. */
  readonly reason?: string;
}

/** A port or route that several applications or pools request. */
export interface CheckConflict {
  readonly between: readonly string[];
  readonly problem: string;
  readonly remedy: string;
}

export interface InputError {
  readonly source: string;
  readonly problem: string;
}

/** Builds the result for a definition that the old load balancer serves. */
export function judge(
  { kind, id, source }: Pick<CheckResult, "kind" | "id" | "source">,
  isServed: boolean,
  findings: readonly Finding[],
): CheckResult {
  const { differences, notes } = splitFindings(findings);
  const verdict = differences.length === 0 ? "equivalent" : "differs";
  return { kind, id, source, verdict: isServed ? verdict : "not-served", differences, notes };
}

/** Builds the result for a definition that neither load balancer serves. */
export function skip(
  { kind, id, source }: FoundDefinition,
  reason: string,
  findings: readonly Finding[] = [],
): CheckResult {
  const { notes } = splitFindings(findings.map((finding) => ({ ...finding, isNote: true })));
  return { kind, id, source, verdict: "skipped", reason, differences: [], notes };
}

/** Separates notes from differences, and removes duplicates and credentials. */
export function splitFindings(all: readonly Finding[]): Findings {
  const select = (isNote: boolean): Finding[] => {
    const findings = all
      .filter((finding) => (finding.isNote ?? false) === isNote)
      .map(({ at, problem, remedy }) => ({
        ...(at && { at }),
        problem: redactCredentials(problem),
        ...(remedy && { remedy: redactCredentials(remedy) }),
      }));
    return [...new Map(findings.map((finding) => [JSON.stringify(finding), finding])).values()];
  };
  return { differences: select(false), notes: select(true) };
}

export function summarize(results: readonly CheckResult[]): CheckReport["summary"] {
  const summary = { equivalent: 0, differs: 0, "not-served": 0, skipped: 0 };
  for (const { verdict } of results) summary[verdict] += 1;
  return summary;
}

export function hasDifferences({ settings, summary, conflicts, errors }: CheckReport): boolean {
  return settings.differences.length + summary.differs + summary["not-served"] + conflicts.length + errors.length > 0;
}
