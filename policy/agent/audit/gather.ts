import * as v from "valibot";
import { defineMethod, type Rpc } from "../../../cluster/rpc/rpc.ts";
import type { Clock } from "../../../lib/clock.ts";
import { forEachSliced } from "../../../lib/scheduling/time-slice.ts";
import type { NodeEnforcement } from "../../api/policies.ts";
import type { AuditCoverage, IncompleteNode } from "../../api/policy-audit.ts";
import { type DenialFilter, denialKey, MAX_TASK_ALIASES, matchesFilter } from "../../denials/denial.ts";
import type { DenialLog } from "../../denials/log.ts";
import { packDenials, unpackDenials } from "../../denials/packed.ts";
import { addGathered, type GatheredDenial } from "../../denials/replicas.ts";
import { queryNodes } from "../query-nodes.ts";

const MAX_RESPONSE_BYTES = 3 * 1024 * 1024;
/** No further node is queried after this time, so that the last response still precedes the API's timeout. */
const GATHER_LIMIT_MS = 12_000;
export const MAX_GATHERED = 50_000;

const text = v.optional(v.pipe(v.string(), v.maxLength(2000)));

export const LIST_DENIALS = defineMethod({
  name: "policy.denials",
  request: v.object({
    outcome: v.optional(v.picklist(["refused", "audited"])),
    policy: text,
    task: text,
    taskAliases: v.optional(v.pipe(v.array(v.string()), v.maxLength(MAX_TASK_ALIASES))),
    port: text,
    maxAgeMs: v.optional(v.number()),
  }) as v.GenericSchema<unknown, DenialFilter>,
  // `unpackDenials` validates `packed` in time slices.
  response: v.object({ hasTable: v.boolean(), hasOverflowed: v.boolean(), packed: v.unknown() }),
  timeoutMs: 5000,
});

export async function answerDenials(log: DenialLog, hasTable: boolean, filter: DenialFilter, now: number) {
  const matching = log.list().filter((denial) => matchesFilter(denial, filter, now));
  const packed = await packDenials(matching, MAX_RESPONSE_BYTES);
  const hasLostTraffic = Object.entries(log.overflowedAt).some(
    ([outcome, at]) => (filter.outcome ?? outcome) === outcome && now - at <= (filter.maxAgeMs ?? now),
  );
  return { hasTable, hasOverflowed: hasLostTraffic || packed.denials.length < matching.length, packed };
}

export interface Gathered extends AuditCoverage {
  /** Latest first. */
  readonly entries: readonly GatheredDenial[];
}

type Gap = Pick<IncompleteNode, "state" | "cause">;

/** Queries all nodes and adds up their denials. A node that fails does not fail the query. */
export async function gatherDenials(
  { rpc, clock }: { readonly rpc: Pick<Rpc, "call">; readonly clock: Pick<Clock, "monotonic"> },
  nodes: readonly NodeEnforcement[],
  filter: DenialFilter,
): Promise<Gathered> {
  const merged = new Map<string, GatheredDenial>();
  let responded = 0;

  const query = async ({ id, name, state, problem }: NodeEnforcement): Promise<Gap | undefined> => {
    const cause = problem?.cause ?? "";
    const { hasTable, hasOverflowed, packed } = await rpc.call(id, LIST_DENIALS, filter);
    let isCut = false;
    await forEachSliced(unpackDenials(packed), (denial) => {
      const key = denialKey(denial);
      const known = merged.get(key);
      isCut ||= known === undefined && merged.size >= MAX_GATHERED;
      if (known === undefined && isCut) return;
      merged.set(key, addGathered(known, { denial, nodes: [name] }));
    });
    responded++;
    if (state === "failed" || !hasTable)
      return { state: "not-enforcing", cause: cause || "the node has no policy rules" };
    if (isCut) return { state: "overflowed", cause: `the cluster has more than ${MAX_GATHERED} entries; use a filter` };
    return hasOverflowed ? { state: "overflowed", cause: "the node has lost some of its records" } : undefined;
  };

  const unsupported: Gap = { state: "not-enforcing", cause: "the node has not received any policy" };
  const queried = nodes.map((node) => ({ ...node, gap: findKnownGap(node) }));
  const incomplete = await queryNodes(queried, { clock, limitMs: GATHER_LIMIT_MS, unsupported }, query);
  return {
    responded,
    incomplete,
    entries: [...merged.values()].sort((a, b) => b.denial.lastSeen - a.denial.lastSeen),
  };
}

function findKnownGap({ state, problem }: NodeEnforcement): Gap | undefined {
  if (state === "dcos-mode") return { state: "not-enforcing", cause: problem?.cause ?? "" };
  return state === "unreachable" ? { state: "no-response", cause: "the node is unreachable" } : undefined;
}
