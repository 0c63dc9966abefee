import type { ApiState } from "../../agent/http/state.ts";
import { POLICY_STATE } from "../../policy/api/policies.ts";
import type { DenialEntry, DenialsBody } from "../../policy/api/policy-audit.ts";
import {
  type DenialFilter,
  denialKey,
  formatDeniedPort,
  formatOutcome,
  formatParty,
  type Party,
} from "../../policy/denials/denial.ts";
import { QUERY_CACHE, type QueryResult } from "../agent/query-cache.ts";
import { type NodeGap, PAUSE_PER_NODE_MS, toCoverage } from "./gaps.ts";
import { buildLink, linkPolicy } from "./link.ts";
import type { DenialList, DenialRow, OptionalLink } from "./shape.ts";

const MAX_LISTED_DENIALS = 50;
/** Each query makes every node read its kernel's counters. */
const MIN_PAUSE_MS = 3000;

type Denials = DenialsBody & { readonly gaps: readonly NodeGap[] };
type Filter = Pick<DenialFilter, "policy" | "task">;

/** Runs the query of `policy denied`. The gaps include the nodes that do not enforce the current policies. */
export function readDenials(state: ApiState, filter: Filter, limit: number): Promise<QueryResult<Denials>> {
  const run = async (): Promise<Denials> => {
    const policies = await POLICY_STATE.get(state).load();
    const body = await policies.audit.listDenials(filter, limit);
    const lagging = policies
      .enforcement()
      .nodes.flatMap(({ id, name, problem }) => (problem ? { id, name, ...problem } : []));
    return { ...body, gaps: [...new Map([...body.incomplete, ...lagging].map((gap) => [gap.id, gap])).values()] };
  };
  return QUERY_CACHE.get(state).read({
    key: `denials ${JSON.stringify([filter, limit])}`,
    run,
    pauseMs: ({ responded }) => MIN_PAUSE_MS + responded * PAUSE_PER_NODE_MS,
  });
}

export async function toDenialList(state: ApiState, filter: Filter): Promise<DenialList> {
  const result = await readDenials(state, filter, MAX_LISTED_DENIALS);
  const { denials = [], total = 0 } = result.value ?? {};
  return { rows: denials.map(toRow), total, coverage: toCoverage(result, ({ gaps }) => gaps) };
}

function toRow(entry: DenialEntry): DenialRow {
  const { outcome, current, client, server, direction, policies, count, lastSeen } = entry;
  return {
    key: denialKey(entry),
    client: linkParty(client),
    server: linkParty(server),
    port: formatDeniedPort(entry),
    direction,
    outcome: formatOutcome(outcome, current),
    policies: policies.map(linkPolicy),
    count,
    lastAt: Date.parse(lastSeen),
  };
}

function linkParty(party: Party): OptionalLink {
  const text = formatParty(party);
  if ("labels" in party) return { text, link: `tasks?${new URLSearchParams({ search: text })}` };
  return party.kind === "node" ? { text, link: buildLink("nodes", party.node) } : { text };
}
