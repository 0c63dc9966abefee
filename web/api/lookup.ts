import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { buildQueryBody, readType, requireDns } from "../../dns/api/dns.ts";
import type { Name } from "../../dns/name.ts";
import type { DnsState } from "../../dns/report.ts";
import { dcosLabel } from "../../lib/dcos/label.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import { HISTORY_STATE } from "../agent/history.ts";
import { buildLink } from "./link.ts";
import type { Link, LookupView } from "./shape.ts";
import { getWorkloadIndex } from "./workload-index.ts";

const MAX_SUGGESTIONS = 5;
const MAX_EDITS = 2;

/**
 * Does the slow part of a name lookup: queries the upstreams for an external name, and finds similar local names if
 * the name does not resolve. It is not a watchable view, because a slow upstream would delay all streams.
 */
export async function lookupView(state: ApiState, query: URLSearchParams): Promise<LookupView> {
  const params = readQuery(query, ["name", "type"]);
  const dns = requireDns(state);
  const { name, status, records } = await buildQueryBody(state, dns, params.name ?? "", params.type);
  const external = status === "FORWARDED" ? await dns.lookUp(name, readType(params.type ?? "A")) : undefined;
  const isResolved = (external?.records ?? records).length > 0;
  return {
    ...(external && { external }),
    suggestions: isResolved ? [] : await suggestNames(dns, name),
    tasks: isResolved || external !== undefined ? [] : listAbsentWorkloads(state, name),
  };
}

/** Returns the misspelled name's closest match, followed by names that have the same first label. */
async function suggestNames(dns: DnsState, name: Name): Promise<Name[]> {
  const prefix = `${name.split(".")[0]}.`;
  const close = new Set<Name>();
  const related = new Set<Name>();
  await forEachSliced({ [Symbol.iterator]: dns.records }, ({ name: candidate, data }) => {
    if (candidate === name || data.type === "PTR") return;
    if (close.size < MAX_SUGGESTIONS && isClose(name, candidate)) close.add(candidate);
    if (related.size < MAX_SUGGESTIONS && candidate.startsWith(prefix) && "address" in data) related.add(candidate);
  });
  const closest = findClosestMatch(name, close);
  return [...new Set(closest === undefined ? related : [closest, ...close])];
}

/** Compares only the parts that differ, because most names share a long suffix. */
function isClose(a: Name, b: Name): boolean {
  if (Math.abs(a.length - b.length) > MAX_EDITS) return false;
  // Keep a few common characters, because the allowed distance depends on the word's length.
  const limit = Math.min(a.length, b.length) - 2 * MAX_EDITS;
  let common = 0;
  while (common < limit && a[a.length - 1 - common] === b[b.length - 1 - common]) common += 1;
  return findClosestMatch(a.slice(0, a.length - common), [b.slice(0, b.length - common)]) !== undefined;
}

/** Lists the workloads that match the name's first label but have no records. */
function listAbsentWorkloads(state: ApiState, name: Name): Link[] {
  const [label] = name.split(".");
  const links: Link[] = [];
  for (const { key, service, condition, state: status, isReachable } of getWorkloadIndex(state).sorted) {
    if (condition === "ok") break;
    if (dcosLabel(service) !== label || (status === "running" && isReachable)) continue;
    const text = `Workload ${service} ${status === "running" ? "is unreachable" : "is not running"}`;
    links.push({ text, link: buildLink("tasks", key) });
  }
  const ended = HISTORY_STATE.get(state).endedWorkloads();
  const last = ended.find((each) => dcosLabel(each.name) === label);
  if (last !== undefined) links.push({ text: `Workload ${last.name} has ended`, link: buildLink("tasks", last.key) });
  return links.slice(0, MAX_SUGGESTIONS);
}
