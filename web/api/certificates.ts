import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { CERTIFICATE_SOURCE } from "../../l7lb/agent/state.ts";
import { type CertificateEntry, collectCertificates } from "../../l7lb/api/certificate-inventory.ts";
import { toWildcard } from "../../l7lb/tls/wildcard.ts";
import { compareText } from "../../lib/text/compare.ts";
import { QUERY_CACHE } from "../agent/query-cache.ts";
import { PAUSE_PER_NODE_MS, toCoverage } from "./gaps.ts";
import { linkNodes } from "./link.ts";
import type { Coverage } from "./shape.ts";
import type { CertificateRow, CertificatesView } from "./shape-l7.ts";
import { type Assessment, assessAs, assessFindings, combine, rankCondition, toVerdict, Verdicts } from "./verdicts.ts";
import { hasWords, paginateRows, readWindow, sortRows, WINDOW_KEYS } from "./window.ts";

/** Certificates rarely change, and each query makes every load balancer read HAProxy's state. */
const MIN_PAUSE_MS = 5000;

const STATES: Readonly<Record<CertificateEntry["state"], Assessment>> = {
  valid: assessAs("ok", "valid"),
  ordering: assessAs("degraded", "ordering"),
  failed: assessAs("failing", "failed"),
  missing: assessAs("unknown", "no certificate"),
  unused: assessAs("ok", "unused"),
  unknown: assessAs("unknown", "not reported"),
};

/** Returns the entries of `certificate ls`, failing ones first, and then by expiry. */
export async function readCertificates(
  state: ApiState,
  verdicts: Verdicts,
): Promise<{ readonly rows: readonly CertificateRow[]; readonly coverage: Coverage }> {
  const result = await QUERY_CACHE.get(state).read({
    key: "certificates",
    run: () => collectCertificates(CERTIFICATE_SOURCE.get(state)),
    pauseMs: ({ certificates }) =>
      MIN_PAUSE_MS + new Set(certificates.flatMap(({ nodes }) => nodes.map(({ id }) => id))).size * PAUSE_PER_NODE_MS,
  });
  const urgency = (row: CertificateRow): number => Math.min(2, rankCondition(row));
  const rows = (result.value?.certificates ?? [])
    .map((entry) => toRow(entry, state, verdicts))
    .sort((a, b) => urgency(a) - urgency(b) || expiryOf(a) - expiryOf(b) || compareText(a.name, b.name));
  const coverage = toCoverage(result, ({ silentNodes }) =>
    silentNodes.map(({ name, problem }) => ({ name, cause: problem })),
  );
  return { rows, coverage };
}

export async function certificatesView(state: ApiState, query: URLSearchParams): Promise<CertificatesView> {
  const window = readWindow(readQuery(query, WINDOW_KEYS));
  const { rows, coverage } = await readCertificates(state, new Verdicts(state));
  const found = rows.filter(({ name, source }) => hasWords(window.words, [name, source]));
  const sorted = sortRows(found, window, { name: ({ name }) => name, state: rankCondition, expires: expiryOf });
  return { ...paginateRows(sorted, window, (row) => row), coverage };
}

/** Returns the entries for the hostnames, including the wildcards that cover them. */
export function findCertificates(rows: readonly CertificateRow[], hosts: readonly string[]): CertificateRow[] {
  const names = new Set(hosts.flatMap((host) => [host, toWildcard(host)]));
  return rows.filter(({ name }) => names.has(name));
}

function expiryOf({ until = Number.MAX_SAFE_INTEGER }: CertificateRow): number {
  return until;
}

function toRow(entry: CertificateEntry, state: ApiState, verdicts: Verdicts): CertificateRow {
  const { name, source, file, until, renewAt, problem, remedy, nodes } = entry;
  const isExpired = until !== undefined && until <= state.now() && entry.state !== "unused";
  const own = isExpired ? assessAs("failing", "expired") : STATES[entry.state];
  const isLocal = file !== undefined && nodes.some(({ id }) => id === state.self.id);
  const detailed = problem === undefined ? own : { ...own, state: [problem, remedy].filter(Boolean).join("; ") };
  return {
    key: [name, source, file, entry.state, entry.fingerprint, nodes[0]?.id].join(" "),
    name,
    source: source === "acme" ? "ACME" : (file ?? ""),
    summary: own.state,
    ...toVerdict(combine(detailed, assessFindings(isLocal ? verdicts.about("certificate", file) : []))),
    ...(until !== undefined && { until }),
    ...(renewAt !== undefined && { renewAt }),
    nodes: linkNodes(nodes),
  };
}
