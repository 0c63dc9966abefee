import { formatCount } from "../../../agent/cli/output.ts";
import type { CheckReport, CheckResult, Finding, Findings, Verdict } from "../../check/report.ts";

/** The order of the results. Problems come last, next to the summary, so that they stay on the screen. */
const VERDICTS: readonly Verdict[] = ["skipped", "equivalent", "differs", "not-served"];
const INDENT = " ".repeat(12);

/** Formats a report for a terminal. */
export function formatReport(report: CheckReport): string[] {
  const { mode, groups, haproxy, settings, results, conflicts, errors, ignored } = report;
  const target = mode === "agent" ? "the agent's settings" : "standalone mode";
  const validation = haproxy === null ? "HAProxy is not installed" : `validated with ${haproxy}`;
  const lines = [
    `Checking ${target} for ${groups.length === 1 ? "group" : "groups"} ${groups.join(", ")}; ${validation}`,
    "",
    ...ignored.map((file) => formatHeading("skipped", `${file}: not a Marathon or Edge-LB definition`)),
    ...VERDICTS.flatMap((verdict) => results.filter((each) => each.verdict === verdict).flatMap(formatResult)),
    ...(settings.differences.length + settings.notes.length === 0 ? [] : ["settings", ...formatFindings(settings)]),
    ...conflicts.flatMap(({ between, ...finding }) => [
      formatHeading("conflict", between.join(", ")),
      ...formatFinding(finding),
    ]),
    ...errors.flatMap(({ source, problem }) => [formatHeading("not checked", source), ...formatFinding({ problem })]),
    "",
    formatSummary(report),
  ];
  // IDs and label names come from other users' definitions, and must not control the terminal.
  return lines.map((line) => line.replace(/\p{Cc}/gu, " "));
}

function formatResult({ kind, id, source, verdict, reason, ...findings }: CheckResult): string[] {
  const detail = reason !== undefined ? `: ${reason}` : verdict === "equivalent" ? "" : ` (${source})`;
  return [formatHeading(verdict.replace("-", " "), `${kind} ${id}${detail}`), ...formatFindings(findings)];
}

function formatHeading(status: string, subject: string): string {
  return `${status.padEnd(INDENT.length)}${subject}`;
}

function formatFindings({ differences, notes }: Findings): string[] {
  return [
    ...differences.flatMap((each) => formatFinding(each)),
    ...notes.flatMap((each) => formatFinding(each, "note:")),
  ];
}

function formatFinding({ at, problem, remedy }: Finding, marker = "-"): string[] {
  return [
    `${INDENT}${marker} ${at ? `${at}: ` : ""}${problem}`,
    ...(remedy === undefined ? [] : [`${INDENT}  fix: ${remedy}`]),
  ];
}

function formatSummary({ summary, settings, conflicts, errors }: CheckReport): string {
  const others = [
    [settings.differences.length, "settings problem"],
    [conflicts.length, "conflict"],
    [errors.length, "input error"],
  ] as const;
  return [
    `${summary.equivalent} equivalent`,
    `${summary.differs} different`,
    `${summary["not-served"]} not served`,
    `${summary.skipped} skipped`,
    ...others.filter(([count]) => count > 0).map(([count, noun]) => formatCount(count, noun)),
  ].join(", ");
}
