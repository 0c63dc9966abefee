import { truncateList } from "../../lib/log.ts";
import { formatCount } from "../../lib/text/count.ts";
import type { PolicyReview } from "../api/policies.ts";
import { ESCAPE_REMEDY, type Escape, formatEscape } from "../escapes.ts";
import { formatPath, type Path } from "../fields.ts";
import type { TestResult } from "../tests.ts";
import type { PolicyWarning } from "../warnings.ts";
import type { SourcePolicy } from "./files.ts";

const MAX_SHOWN = 30;

/** Tests and warnings with their position: in a file if the policy was read from one, or else in the stored policy. */
export interface LocatedReview {
  readonly tests: readonly (TestResult & { readonly location: string })[];
  readonly warnings: readonly (PolicyWarning & { readonly location: string })[];
  readonly escapes: readonly (Escape & { readonly location: string })[];
}

export function locateReview(review: PolicyReview, sources: ReadonlyMap<string, SourcePolicy>): LocatedReview {
  const locate = (policy: string, path: Path): string =>
    sources.get(policy)?.locate(path) ?? `policy ${policy}, ${formatPath(path)}`;
  return {
    tests: review.tests.map((test) => ({ ...test, location: locate(test.policy, ["tests", test.index]) })),
    warnings: review.warnings.map((warning) => ({ ...warning, location: locate(warning.policy, warning.path) })),
    escapes: (review.escapes ?? []).map((each) => ({ ...each, location: locate(each.policy, ["tasks"]) })),
  };
}

export function hasFailedTest({ tests }: PolicyReview): boolean {
  return tests.some(({ failure }) => failure !== undefined);
}

export function formatWarnings({ warnings }: LocatedReview): string[] {
  return truncateList(
    warnings.map(({ location, message }) => `warning: ${location}: ${message}`),
    MAX_SHOWN,
  );
}

export function formatEscapes({ escapes }: LocatedReview): string[] {
  if (escapes.length === 0) return [];
  const lines = escapes.map((each) => `FAILED ${each.location}: ${formatEscape(each)}`);
  return [...truncateList(lines, MAX_SHOWN), `  suggested fix: ${ESCAPE_REMEDY}`];
}

export function formatTestResults({ tests }: LocatedReview): string[] {
  const failures = tests.flatMap(({ location, test, failure }) =>
    failure === undefined ? [] : `FAILED ${location}: ${test}\n  ${failure}`,
  );
  if (failures.length === 0) return tests.length === 0 ? [] : [`${formatCount(tests.length, "test")} passed`];
  return [...truncateList(failures, MAX_SHOWN), `${failures.length} of ${formatCount(tests.length, "test")} failed`];
}
