import { type ApiOptions, queryAgent } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { formatAge, formatCount, type Line, show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { truncateList } from "../../lib/log.ts";
import type { AuditCoverage, DenialEntry, DenialsBody, SuggestionsBody } from "../api/policy-audit.ts";
import { formatDeniedPort, formatOutcome, formatParty } from "../denials/denial.ts";
import { parsePolicy } from "../document.ts";
import { formatPolicy } from "../format.ts";

interface CommonOptions extends ApiOptions {
  readonly policy?: string;
  /** Milliseconds. */
  readonly since?: number;
}

export interface DeniedOptions extends CommonOptions {
  readonly outcome?: string;
  readonly task?: string;
  readonly port?: string;
  readonly limit: number;
}

export interface SuggestOptions extends CommonOptions {
  readonly enforce?: boolean;
}

const MAX_NAMES_SHOWN = 5;
const GAPS = { "no-response": "no response", "not-enforcing": "not enforcing", overflowed: "overflowed" } as const;

export async function listDenials(app: App, options: DeniedOptions): Promise<void> {
  const { outcome, task, port, limit } = options;
  const body = (await query(app, options, "/v1/policy/denials", { outcome, task, port, limit })) as DenialsBody;
  show(app.out, options.json === true, body, formatDenials);
}

export async function suggestPolicies(app: App, options: SuggestOptions): Promise<void> {
  const mode = options.enforce ? "enforce" : "audit";
  const body = (await query(app, options, "/v1/policy/suggestions", { mode })) as SuggestionsBody;
  const { policies, omitted, failedTests, incomplete } = body;
  show(app.out, options.json === true, body, () =>
    policies.flatMap((document, index) => [...(index > 0 ? ["---"] : []), ...formatPolicy(parsePolicy(document))]),
  );
  if (incomplete.length + failedTests.length > 0) app.exitCode = EXIT.bad;
  if (options.json === true) return;
  const notes = [
    ...(policies.length === 0 ? ["no rules to suggest"] : []),
    ...omitted.flatMap(({ reason, traffic }) => [
      `not allowed, because ${reason}:`,
      ...traffic.map((line) => `  ${line}`),
    ]),
    ...failedTests.map(({ policy, index, failure }) => `test ${index + 1} of policy ${policy} would fail: ${failure}`),
    ...formatGaps(body),
  ];
  for (const note of notes) app.out.note(note);
}

function query(app: App, options: CommonOptions, path: string, own: Record<string, string | number | undefined>) {
  const all = { ...own, policy: options.policy, since: options.since && Math.ceil(options.since / 1000) };
  const pairs = Object.entries(all).flatMap(([key, value]) =>
    value === undefined ? [] : [[key, String(value)] as [string, string]],
  );
  return queryAgent(app, options, `${path}?${new URLSearchParams(pairs)}`);
}

function formatDenials(body: DenialsBody): Line[] {
  const { denials, total, responded } = body;
  const header = ["OUTCOME", "CLIENT", "SERVER", "PORT", "DIRECTION", "POLICY", "COUNT", "LAST SEEN"];
  const shown = denials.length < total ? `; the latest ${denials.length} are shown (see --limit)` : "";
  return [
    ...(denials.length === 0
      ? []
      : table(header, denials.map(formatRow), { right: ["COUNT"], optional: ["DIRECTION"] })),
    `${formatCount(total, "denial")} from ${formatCount(responded, "node")}${shown}`,
    ...formatGaps(body),
  ];
}

function formatRow(entry: DenialEntry): string[] {
  const { outcome, current, client, server, direction, policies, count, lastSeen } = entry;
  return [
    formatOutcome(outcome, current),
    formatParty(client),
    formatParty(server),
    formatDeniedPort(entry),
    direction,
    truncateList(policies, 3).join(",") || "-",
    String(count),
    `${formatAge(Math.max(0, Date.now() - Date.parse(lastSeen)))} ago`,
  ];
}

function formatGaps({ incomplete }: AuditCoverage): string[] {
  return [...Map.groupBy(incomplete, ({ state, cause }) => `${GAPS[state]}: ${cause}`)].map(([gap, nodes]) => {
    const names = truncateList(
      nodes.map(({ name }) => name),
      MAX_NAMES_SHOWN,
    );
    return `incomplete: ${names.join(", ")}: ${gap}`;
  });
}
