import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { diagnose } from "../agent/health/diagnose.ts";
import type { Finding, Severity } from "../agent/health/finding.ts";
import { PREVIOUS_VERSION } from "../history/previous-release/release.ts";
import { RULES } from "../test/support/agent/features.ts";
import { EXAMPLES, HEALTHY_NODE, SEEN_AT } from "../test/support/diagnosis/examples/all.ts";
import { formatCell } from "./markdown.ts";

// Generates docs/reference/findings.md from the diagnosis rules. Run `make docs`.

const HEAD = `# Findings reference

This page lists every kind of problem that the agent detects, with example messages. Findings appear in
\`dcos-net status\`, \`dcos-net trace\`, \`GET /v1/findings\` and \`/health\`.
The examples use sample names and addresses. On a real node, the suggested commands contain the actual values.
A failing finding makes the node unhealthy, unless it is marked as an application finding.
`;

const PARTS: readonly (readonly [severity: Severity, title: string])[] = [
  ["failing", "Failing: clients are affected"],
  ["degraded", "Degraded: reduced performance or safety"],
  ["notice", "Notices"],
];

/** Renders the page by diagnosing the example observations for each rule. */
export function findingsPage(): string {
  const findings = Object.values(EXAMPLES).flatMap((examples) =>
    examples.flatMap((seen) => diagnose({ ...HEALTHY_NODE, ...seen }, () => SEEN_AT, RULES)),
  );
  const parts = PARTS.map(([severity, title]) => {
    const rows = findings.filter((finding) => finding.severity === severity).map(formatRow);
    return `\n## ${title}\n| Kind | Example message | Suggested fix |\n|---|---|---|\n${[...new Set(rows)].join("")}`;
  });
  // Only the changelog and the upgrade page name releases.
  return `${HEAD}${parts.join("")}`.replaceAll(` ${PREVIOUS_VERSION}`, " the previous release");
}

function formatRow({ kind, area, object, cause, remedy }: Finding): string {
  return `| \`${kind}\`${area === "application" ? " (application)" : ""} | ${[`**${object}**: ${cause}`, remedy].map(formatCell).join(" | ")} |\n`;
}

if (import.meta.main) writeFileSync(join(import.meta.dir, "../docs/reference/findings.md"), findingsPage());
