import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { diagnose } from "../diagnosis/diagnose.ts";
import type { Finding, Severity } from "../diagnosis/finding.ts";
import { EXAMPLES, SEEN_AT, WELL } from "../test/support/diagnosis-examples.ts";
import { ROWS } from "../test/support/features.ts";

// Writes docs/symptoms/findings.md from the table of findings: `bun scripts/findings-page.ts`.

const HEAD = `# What \`dcos-net status\` says

Everything that the agent can find wrong, with the words that it finds for it. The same is in \`GET /v1/findings\`,
\`/health\` and \`dcos-net trace\`. Commands between backquotes can be typed as they are.
`;

const PARTS: readonly (readonly [severity: Severity, title: string])[] = [
  ["failing", "Clients suffer: the exit status is 1"],
  ["degraded", "Slower, or less safe, than it should be"],
  ["notice", "Good to know"],
];

/** The page, made of the examples of each row. */
export function findingsPage(): string {
  const findings = Object.values(EXAMPLES).flatMap((examples) =>
    examples.flatMap((seen) => diagnose({ ...WELL, ...seen }, () => SEEN_AT, ROWS)),
  );
  const parts = PARTS.map(([severity, title]) => {
    const rows = findings.filter((finding) => finding.severity === severity).map(rowOf);
    return `\n## ${title}\n| kind | it says | what helps |\n|---|---|---|\n${[...new Set(rows)].join("")}`;
  });
  return `${HEAD}${parts.join("")}`;
}

function rowOf({ kind, object, cause, remedy }: Finding): string {
  return `| \`${kind}\` | ${[`**${object}**: ${cause}`, remedy].map(cell).join(" | ")} |\n`;
}

function cell(text: string): string {
  return text
    .replaceAll("|", "\\|")
    .replaceAll("<", "&lt;")
    .replace(/`[^`]*`/g, (code) => code.replaceAll("&lt;", "<"));
}

if (import.meta.main) writeFileSync(join(import.meta.dir, "../docs/symptoms/findings.md"), findingsPage());
