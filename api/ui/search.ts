import { readQuery } from "../query.ts";
import type { ApiState } from "../state.ts";
import { listNetworkRows } from "./networks.ts";
import { listNodes, nodeSearchTerms } from "./nodes.ts";
import type { SearchResult, SearchView } from "./shape.ts";
import { getTaskIndex } from "./task-index.ts";
import { taskSearchTerms } from "./tasks.ts";
import { groupAddresses, listVips } from "./vips.ts";
import { hasWords, readWindow, WINDOW_KEYS } from "./window.ts";

/** A possible result and its search terms. */
interface Candidate extends SearchResult {
  readonly words: readonly string[];
}

/**
 * Finds the nodes, networks, virtual IPs and tasks that match every word of `search`. Exact matches rank first,
 * followed by prefix matches.
 */
export function searchView(state: ApiState, query: URLSearchParams): SearchView {
  const { words, limit } = readWindow(readQuery(query, WINDOW_KEYS));
  if (words.length === 0) return { found: [], total: 0 };
  const ranked: (readonly [rank: number, found: SearchResult])[] = [];
  for (const { words: texts, ...found } of listCandidates(state)) {
    if (hasWords(words, texts)) ranked.push([rankMatch(words, texts), found]);
  }
  ranked.sort(([a], [b]) => a - b);
  return { found: ranked.slice(0, limit).map(([, found]) => found), total: ranked.length };
}

function rankMatch(words: readonly string[], texts: readonly string[]): number {
  const all = texts.map((text) => text.toLowerCase());
  if (words.every((word) => all.includes(word))) return 0;
  return words.every((word) => all.some((text) => text.startsWith(word))) ? 1 : 2;
}

function* listCandidates(state: ApiState): Generator<Candidate> {
  const snapshot = state.facts();
  for (const node of listNodes(state)) {
    const { id, name, state: status } = node;
    const address = snapshot.nodes.get(id)?.fact.body.addresses[0] ?? id;
    const link = `nodes/${encodeURIComponent(id)}`;
    yield { kind: "node", name, text: `${address}, ${status}`, link, words: nodeSearchTerms(node, snapshot) };
  }
  for (const { name, ranges, tasks } of listNetworkRows(state)) {
    const link = `networks/${encodeURIComponent(name)}`;
    yield { kind: "network", name, text: [...ranges, `${tasks} tasks`].join(", "), link, words: [name, ...ranges] };
  }
  const vips = state.vips()?.current();
  for (const each of vips === undefined ? [] : listVips(vips)) {
    const { name: vip, protocol, state: status } = each;
    const addresses = groupAddresses(each);
    const link = `vips/${encodeURIComponent(vip)}/${protocol}`;
    yield { kind: "vip", name: vip, text: `${addresses.join(" ")}, ${status}`, link, words: [vip, ...addresses] };
  }
  for (const { fact, lost } of getTaskIndex(state).sorted) {
    const { name, addresses, state: status } = fact.body;
    const link = `tasks/${encodeURIComponent(fact.key)}`;
    const text = `${addresses[0]?.address ?? "host network"}, ${lost ? "unreachable" : status}`;
    yield { kind: "task", name, text, link, words: taskSearchTerms(fact.body) };
  }
}
