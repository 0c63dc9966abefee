import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import { formatCount } from "../../lib/text/count.ts";
import { POLICY_STATE } from "../../policy/api/policies.ts";
import { formatInline, formatPolicy, formatSelector } from "../../policy/format.ts";
import { DIRECTIONS, type Direction, type Peer, type Policy, type Rule } from "../../policy/model.ts";
import { formatPortRule } from "../../policy/port.ts";
import { selects } from "../../policy/selector.ts";
import { findSubjects } from "../../policy/subjects.ts";
import { QUERY_CACHE, type QueryResult } from "../agent/query-cache.ts";
import { readDenials, toDenialList } from "./denials.ts";
import { toCoverage } from "./gaps.ts";
import type { OptionalLink } from "./shape.ts";
import type { PoliciesView, PolicyRow, PolicyView, RuleRow } from "./shape-policy.ts";
import { hasWords, paginateRows, readWindow, sortRows, WINDOW_KEYS } from "./window.ts";

/** Limits the scans for selected workloads to a twentieth of the time. */
const PAUSE_TO_WORK_RATIO = 20;
const MAX_PAUSE_MS = 60_000;
/** The list of policies counts the denials among this many of the latest. */
const MAX_COUNTED_DENIALS = 2000;

export function listPolicies(state: ApiState): readonly Policy[] {
  return POLICY_STATE.read(state)?.policies() ?? [];
}

export function listPolicySearchTerms(policy: Policy): string[] {
  const rules = DIRECTIONS.flatMap((direction) => listRuleRows(policy, direction));
  const ruleTerms = rules.flatMap(({ peers, ports }) => [...peers.map(({ text }) => text), ...ports]);
  return [policy.name, policy.description ?? "", policy.mode, formatSelector(policy.tasks), ...ruleTerms];
}

export async function policiesView(state: ApiState, query: URLSearchParams): Promise<PoliciesView> {
  const window = readWindow(readQuery(query, WINDOW_KEYS));
  const policies = listPolicies(state);
  if (policies.length === 0) return { rows: [], from: 0, total: 0, coverage: { isPending: false, gaps: [] } };
  const [counts, denials] = await Promise.all([countSelected(state), readDenials(state, {}, MAX_COUNTED_DENIALS)]);
  const recorded = new Map<string, { count: number; lastAt: number }>();
  // The latest denial comes first.
  for (const { policies: names, lastSeen } of denials.value?.denials ?? [])
    for (const name of names) recorded.getOrInsert(name, { count: 0, lastAt: Date.parse(lastSeen) }).count += 1;
  const rows = policies
    .filter((policy) => window.words.length === 0 || hasWords(window.words, listPolicySearchTerms(policy)))
    .map((policy): PolicyRow => {
      const [selected, own] = [counts.value?.get(policy.name), recorded.get(policy.name)];
      return { ...summarize(policy), ...(selected !== undefined && { selected }), ...(own && { denials: own }) };
    });
  const sorted = sortRows(rows, window, {
    name: ({ name }) => name,
    mode: ({ mode }) => mode,
    selected: ({ selected = 0 }) => selected,
    denied: (row) => -(row.denials?.lastAt ?? 0),
  });
  const { isPending, gaps } = toCoverage(denials, ({ gaps: nodes }) => nodes);
  const isCut = (denials.value?.total ?? 0) > MAX_COUNTED_DENIALS;
  const limit = isCut ? [`only the latest ${MAX_COUNTED_DENIALS} denials are counted; open a policy for its own`] : [];
  return { ...paginateRows(sorted, window, (row) => row), coverage: { isPending, gaps: [...gaps, ...limit] } };
}

/** The UI fetches the selected workloads separately with `tasks?policy=`. */
export async function policyView(state: ApiState, query: URLSearchParams): Promise<PolicyView> {
  const { name = "" } = readQuery(query, ["name"]);
  const policy = listPolicies(state).find((each) => each.name === name);
  if (policy === undefined) return {};
  return {
    policy: {
      ...summarize(policy),
      rules: DIRECTIONS.flatMap((direction) => listRuleRows(policy, direction)),
      document: formatPolicy(policy).join("\n"),
    },
    denials: await toDenialList(state, { policy: name }),
  };
}

/** Returns the IDs of the workloads that a policy selects. */
export function readSelection(state: ApiState, name: string): Promise<QueryResult<ReadonlySet<string>>> {
  const run = async (): Promise<ReadonlySet<string>> => {
    const ids = new Set<string>();
    const policies = listPolicies(state).filter((policy) => policy.name === name);
    await visitSelected(state, policies, (_, id) => void ids.add(id));
    return ids;
  };
  return QUERY_CACHE.get(state).read({ key: `selection ${name}`, run, pauseMs: pauseAfterScan });
}

function countSelected(state: ApiState): Promise<QueryResult<ReadonlyMap<string, number>>> {
  const run = async (): Promise<ReadonlyMap<string, number>> => {
    const policies = listPolicies(state);
    const counts = new Map(policies.map(({ name }) => [name, 0]));
    await visitSelected(state, policies, ({ name }) => void counts.set(name, (counts.get(name) ?? 0) + 1));
    return counts;
  };
  return QUERY_CACHE.get(state).read({ key: "selections", run, pauseMs: pauseAfterScan });
}

function pauseAfterScan(_: unknown, durationMs: number): number {
  return Math.min(MAX_PAUSE_MS, durationMs * PAUSE_TO_WORK_RATIO);
}

function visitSelected(
  state: ApiState,
  policies: readonly Policy[],
  visit: (policy: Policy, workloadId: string) => void,
): Promise<void> {
  const { inventory } = state.facts();
  return forEachSliced(policies.length === 0 ? [] : inventory.values(), (workload) => {
    const subjects = findSubjects(inventory, workload);
    for (const policy of policies)
      if (subjects.some((subject) => selects(policy.tasks, subject))) visit(policy, workload.id);
  });
}

function summarize({ name, description, mode, tasks, ingress, egress }: Policy): PolicyRow {
  return {
    name,
    ...(description !== undefined && { description }),
    mode,
    selector: describeSelector(formatSelector(tasks)),
    ingress: summarizeRules(ingress),
    egress: summarizeRules(egress),
  };
}

function summarizeRules(rules: readonly Rule[] | undefined): string {
  if (rules === undefined) return "unrestricted";
  return rules.length === 0 ? "closed" : formatCount(rules.length, "rule");
}

function describeSelector(inline: string): string {
  return inline === "{}" ? "all workloads" : inline.slice("{ ".length, -" }".length);
}

function listRuleRows(policy: Policy, direction: Direction): RuleRow[] {
  return (policy[direction] ?? []).map(({ peers, ports }, index) => ({
    direction,
    number: index + 1,
    peers: peers?.map(describePeer) ?? [{ text: "any" }],
    ports: ports?.map(formatPortRule) ?? ["any"],
  }));
}

/** Only a peer that names one service has a link, because the search for workloads cannot evaluate a selector. */
function describePeer(peer: Peer): OptionalLink {
  if (peer.kind === "nodes") return { text: "nodes", link: "nodes" };
  if (peer.kind === "addresses") {
    const except = peer.except.length === 0 ? "" : `, except: ${formatInline(peer.except)}`;
    return { text: `addresses: ${peer.ranges.join(" ")}${except}` };
  }
  const text = describeSelector(formatSelector(peer.selector));
  const { service, ...others } = peer.selector;
  const [name, ...more] = service?.negated === false ? service.values : [];
  const isOneService = name !== undefined && more.length + Object.keys(others).length === 0 && !name.includes("*");
  return isOneService ? { text, link: `tasks?${new URLSearchParams({ search: name })}` } : { text };
}
