import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import type { Decision, Policy } from "../model.ts";
import { addDenials, type Denial, decideDenial, formatParty, type Party } from "./denial.ts";

const MAX_NODES_PER_DENIAL = 5;

export interface GatheredDenial {
  readonly denial: Denial;
  /** The names of the first few nodes that recorded the traffic. */
  readonly nodes: readonly string[];
}

export interface JudgedDenial extends GatheredDenial {
  /** The outcome under the current policies. */
  readonly current: Decision["outcome"];
}

export function addGathered(a: GatheredDenial | undefined, b: GatheredDenial): GatheredDenial {
  const nodes = [...new Set([...(a?.nodes ?? []), ...b.nodes])].sort().slice(0, MAX_NODES_PER_DENIAL);
  return { denial: addDenials(a?.denial, b.denial), nodes };
}

/**
 * Adds up the denials of each service's replicas, and keeps their order. Nodes record containers separately, because a
 * selector can name one of them. Replicas stay apart if the policies treated them differently, or do so now.
 */
export async function mergeReplicas(
  entries: readonly GatheredDenial[],
  policies: readonly Policy[],
): Promise<JudgedDenial[]> {
  const merged = new Map<string, JudgedDenial>();
  const identify = (party: Party) => [party.kind === "node" && party.node, formatParty(party)];
  await forEachSliced(entries, (entry) => {
    const { outcome, direction, client, server, protocol, port, policies: names } = entry.denial;
    const current = decideDenial(policies, entry.denial).outcome;
    const key = JSON.stringify([
      outcome,
      current,
      direction,
      identify(client),
      identify(server),
      protocol,
      port,
      names,
    ]);
    merged.set(key, { ...addGathered(merged.get(key), entry), current });
  });
  return [...merged.values()];
}
