import { type ApiOptions, queryAgent } from "../../../agent/cli/api-option.ts";
import { EXIT } from "../../../agent/cli/app.ts";
import { formatAge, formatCount, type Line, show, table } from "../../../agent/cli/output.ts";
import type { App } from "../../../agent/feature.ts";
import { truncateList } from "../../../lib/log.ts";
import { formatDenialsCommand, formatPolicyNames } from "../../../lib/text/policies.ts";
import {
  formatByteRate,
  formatMissingNodes,
  formatPairPort,
  formatRate,
  formatSampledBytes,
  formatTrafficParty,
} from "../format.ts";
import { weigh } from "../pairs.ts";
import type { Counts, PairTraffic, TrafficQuery, TrafficReport } from "../report.ts";

export interface TrafficOptions extends ApiOptions, TrafficQuery {
  readonly node?: string;
  readonly history?: boolean;
  readonly byNode?: boolean;
}

const MAX_REFUSED_SHOWN = 10;

type Column = readonly [head: string, cell: (counts: Counts) => string | number];
type Row = readonly [names: readonly string[], counts: Counts];

export async function showTraffic(app: App, options: TrafficOptions): Promise<void> {
  const { service, direction, node, vip, protocol, minutes, limit } = options;
  const query = new URLSearchParams();
  for (const [key, value] of Object.entries({ service, direction, node, vip, protocol, minutes, limit }))
    if (value !== undefined) query.set(key, String(value));
  const report = (await queryAgent(app, options, `/v1/traffic?${query}`)) as TrafficReport;
  show(app.out, options.json === true, report, () => formatTraffic(report, options));
  if (report.nodes.length === 0) app.exitCode = EXIT.bad;
}

function formatTraffic(report: TrafficReport, view: TrafficOptions): Line[] {
  const { pairs, other, history, nodes, seconds, incomplete } = report;
  const gaps = formatMissingNodes(incomplete).map((line) => `incomplete: ${spellOutControls(line)}`);
  if (view.vip !== undefined) gaps.push("policy denials appear only as failures here; use --service to count them");
  if (pairs.length === 0 && (view.service ?? view.vip) !== undefined)
    gaps.push("no recent traffic matches this name; run `dcos-net traffic --since 1h` to list the recorded names");
  const source = `from ${formatCount(nodes.length, "node")}`;
  if (view.history === true) {
    const rows = history.map((minute): Row => [[minute.at.slice(11, 16)], minute]);
    return [...formatRows(["MINUTE (UTC)"], rows), `per minute, ${source}; the last minute is incomplete`, ...gaps];
  }
  const summary = `in the last ${formatAge(seconds * 1000)}, ${source}`;
  if (view.byNode === true) {
    const rows = nodes.map((each): Row => [[each.name], each]);
    return [...formatRows(["NODE"], rows, seconds), `traffic ${summary}`, ...gaps];
  }
  const rows = pairs.map((pair): Row => {
    const { client, server, vip = "-" } = pair;
    return [[formatTrafficParty(client), formatTrafficParty(server), formatPairPort(pair), vip], pair];
  });
  if (weigh(other) > 0) rows.push([["(other)", "(other)", "-", "-"], other]);
  const lines = formatRows(["CLIENT", "SERVER", "PORT", "VIRTUAL IP"], rows, seconds);
  return [...lines, `${formatCount(pairs.length, "pair")} ${summary}`, ...formatRefusals(pairs), ...gaps];
}

/** Names the policies behind the refused pairs, whose TCP attempts the table also counts as failures. */
function formatRefusals(pairs: readonly PairTraffic[]): string[] {
  const refused = pairs.filter(({ policies = [] }) => policies.length > 0);
  return [...Map.groupBy(refused, ({ policies }) => `${policies}`).values()].flatMap((group) => {
    const policies = group[0]?.policies ?? [];
    const names = group.map(
      (pair) => `${formatTrafficParty(pair.client)} -> ${formatTrafficParty(pair.server)} ${formatPairPort(pair)}`,
    );
    return [
      `refused by ${formatPolicyNames(policies)} (see ${formatDenialsCommand(policies)}):`,
      ...truncateList([...new Set(names)], MAX_REFUSED_SHOWN).map((name) => `  ${name}`),
    ].map(spellOutControls);
  });
}

/** With `seconds`, the table has rates. The HTTP columns appear only if a load balancer had requests. */
function formatRows(heads: readonly string[], rows: readonly Row[], seconds?: number): Line[] {
  if (rows.length === 0) return [];
  const columns: Column[] = [
    ["SUCCESSES", ({ successes }) => successes],
    ["FAILURES", ({ failures }) => failures],
    ["DENIED", ({ denied }) => denied],
    ["SENT", ({ sentBytes }) => formatSampledBytes(sentBytes) ?? "-"],
    ["RECEIVED", ({ receivedBytes }) => formatSampledBytes(receivedBytes) ?? "-"],
  ];
  if (seconds !== undefined)
    columns.push(
      ["RATE", ({ successes, failures }) => formatRate(successes + failures, seconds)],
      ["THROUGHPUT", (counts) => formatByteRate(counts, seconds) ?? "-"],
    );
  if (rows.some(([, { requests }]) => requests > 0))
    columns.push(["REQUESTS", ({ requests }) => requests], ["5XX", ({ errors }) => errors]);
  return table(
    [...heads, ...columns.map(([head]) => head)],
    rows.map(([names, counts]) => [...names.map(spellOutControls), ...columns.map(([, cell]) => String(cell(counts)))]),
    {
      right: columns.map(([head]) => head),
      optional: ["RECEIVED", "SENT", "THROUGHPUT", "RATE", "VIRTUAL IP", "REQUESTS"],
    },
  );
}

/** Names are user input, and must not control the terminal. */
function spellOutControls(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}]/gu, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);
}
