import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { Snapshot } from "../../facts/view.ts";
import { formatService } from "../../inventory/workload.ts";
import { formatCount } from "../../lib/text/count.ts";
import { HISTORY_STATE } from "../agent/history.ts";
import { listAddressOwners, parseAddressQuery } from "./address-owners.ts";
import { type Application, listApplications } from "./applications.ts";
import { readCertificates } from "./certificates.ts";
import { buildLink, linkPolicy } from "./link.ts";
import { listNetworkRows } from "./networks.ts";
import { listNodes, nodeSearchTerms } from "./nodes.ts";
import { listPolicies, listPolicySearchTerms } from "./policies.ts";
import { groupWorkloads } from "./services.ts";
import type { SearchResult, SearchView } from "./shape.ts";
import type { CertificateRow } from "./shape-l7.ts";
import { Verdicts } from "./verdicts.ts";
import { listLocalVips } from "./vip-list.ts";
import { groupAddresses, linkVip } from "./vips.ts";
import { hasWords, readWindow, WINDOW_KEYS } from "./window.ts";
import { getWorkloadIndex, type IndexedWorkload } from "./workload-index.ts";
import { assessIndexedWorkload, findNamedIds } from "./workloads.ts";

/** A possible result and its search terms. The result is built only for the matches that are shown. */
type Candidate = readonly [terms: readonly string[], build: () => SearchResult];
type Match = readonly [rank: number, build: () => SearchResult];

/**
 * Finds the owners of an address, or the objects that match every word of `search`. Exact matches rank first, followed
 * by prefix matches.
 */
export async function searchView(state: ApiState, query: URLSearchParams): Promise<SearchView> {
  const params = readQuery(query, WINDOW_KEYS);
  const { words: typed, limit } = readWindow(params);
  if (typed.length === 0) return { found: [], total: 0 };
  // A pasted URL stands for its host.
  const words = typed.map((word) => (/^https?:\/\//.test(word) ? (URL.parse(word)?.host ?? word) : word));
  const verdicts = new Verdicts(state);
  const address = parseAddressQuery(words.join(" "));
  const owners = address === undefined ? [] : listAddressOwners(state, listLocalVips(state, verdicts), address);
  if (owners.length > 0) return { found: owners.slice(0, limit), total: owners.length };
  const [{ applications }, certificates] = await Promise.all([
    listApplications(state, verdicts),
    readCertificates(state, verdicts),
  ]);
  const ranked = [
    ...rankCandidates(words, listRouteCandidates(applications, certificates.rows)),
    ...rankCandidates(words, listCandidates(state, verdicts)),
    ...rankCandidates(words, listPolicyCandidates(state)),
    ...rankWorkloads(words, findNamedIds(state.facts(), params.search), state, verdicts),
    ...rankCandidates(words, listEndedCandidates(state)),
  ];
  ranked.sort(([a], [b]) => a - b);
  return { found: ranked.slice(0, limit).map(([, build]) => build()), total: ranked.length };
}

function* rankCandidates(words: readonly string[], candidates: Iterable<Candidate>): Generator<Match> {
  for (const [terms, build] of candidates) if (hasWords(words, terms)) yield [rankMatch(words, terms), build];
}

/** The workloads outside `named` rank lower, so that a large group does not bury its policies and hostnames. */
function* rankWorkloads(
  words: readonly string[],
  named: ReadonlySet<string>,
  state: ApiState,
  verdicts: Verdicts,
): Generator<Match> {
  const index = getWorkloadIndex(state);
  const describe = (entry: IndexedWorkload) => () => describeWorkload(entry, state.facts(), verdicts);
  for (const entry of index.sorted) if (named.has(entry.id)) yield [0, describe(entry)];
  for (const entry of index.sorted) {
    const text = index.readSearchText(entry);
    if (!named.has(entry.id) && hasWords(words, [text]))
      yield [1 + rankMatch(words, text.split("\n")), describe(entry)];
  }
}

function rankMatch(words: readonly string[], texts: readonly string[]): number {
  const all = texts.map((text) => text.toLowerCase());
  if (words.every((word) => all.includes(word))) return 0;
  return words.every((word) => all.some((text) => text.startsWith(word))) ? 1 : 2;
}

function* listCandidates(state: ApiState, verdicts: Verdicts): Generator<Candidate> {
  const snapshot = state.facts();
  for (const node of listNodes(state, verdicts)) {
    const { id, name, assessment } = node;
    const text = `${snapshot.nodes.get(id)?.fact.body.addresses[0] ?? id}, ${assessment.state}`;
    yield [nodeSearchTerms(node, snapshot), () => ({ kind: "node", name, text, link: buildLink("nodes", id) })];
  }
  for (const { name, ranges, tasks } of listNetworkRows(state, verdicts)) {
    const text = [...ranges, formatCount(tasks, "workload")].join(", ");
    yield [[name, ...ranges], () => ({ kind: "network", name, text, link: buildLink("networks", name) })];
  }
  for (const { name, services, workloads } of groupWorkloads(getWorkloadIndex(state).sorted)) {
    const text = `${formatCount(services.size, "service")}, ${formatCount(workloads, "workload")}`;
    yield [[name], () => ({ kind: "group", name, text, link: `services?${new URLSearchParams({ group: name })}` })];
  }
  for (const vip of listLocalVips(state, verdicts)) {
    const addresses = groupAddresses(vip);
    const text = `${addresses.join(" ")}, ${vip.state}`;
    yield [[vip.name, vip.label, ...addresses], () => ({ kind: "vip", name: vip.name, text, link: linkVip(vip) })];
  }
}

function* listRouteCandidates(
  applications: readonly Application[],
  certificates: readonly CertificateRow[],
): Generator<Candidate> {
  for (const { name: service, routes, assessment } of applications)
    for (const { text: name, link } of routes)
      if (link !== undefined)
        yield [[name], () => ({ kind: "hostname", name, text: `${service}, ${assessment.state}`, link })];
  for (const { name, source, summary } of certificates) {
    if (source === "") continue;
    const link = `certificates?${new URLSearchParams({ search: name || source })}`;
    yield [[name, source], () => ({ kind: "certificate", name: name || source, text: `${source}, ${summary}`, link })];
  }
}

function* listPolicyCandidates(state: ApiState): Generator<Candidate> {
  for (const policy of listPolicies(state)) {
    const { name, mode, description } = policy;
    const text = description === undefined ? mode : `${mode}; ${description}`;
    yield [listPolicySearchTerms(policy), () => ({ kind: "policy", name, text, link: linkPolicy(name).link })];
  }
}

function describeWorkload(entry: IndexedWorkload, { nodes }: Snapshot, verdicts: Verdicts): SearchResult {
  const { key, service, group, node, address = "host network" } = entry;
  const where = nodes.get(node)?.fact.body.name ?? node;
  const text = `${address} on ${where}, ${assessIndexedWorkload(entry, verdicts).state}; group ${group}`;
  return { kind: "task", name: service, text, link: buildLink("tasks", key) };
}

function* listEndedCandidates(state: ApiState): Generator<Candidate> {
  for (const { key, name, group, id, addresses, where, at } of HISTORY_STATE.get(state).endedWorkloads()) {
    const text = `${addresses[0] ?? "host network"} on ${where}${group === undefined ? "" : `; group ${group}`}`;
    const service = group === undefined ? name : formatService({ service: name, group });
    yield [[name, service, id, ...addresses], () => ({ kind: "ended", name, text, link: buildLink("tasks", key), at })];
  }
}
