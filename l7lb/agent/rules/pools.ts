import type { DiagnosisRule } from "../../../agent/health/rule.ts";

export interface PoolObservations {
  /** The pool definitions that have no node, or fewer nodes than their `count`. */
  readonly unplacedPools?: readonly { readonly pool: string; readonly problem: string; readonly remedy: string }[];
}

/** Rules for the placement of layer 7 pools. */
export const POOL_RULES: readonly DiagnosisRule<PoolObservations>[] = [
  {
    kind: "l7-pool-unplaced",
    severity: "degraded",
    *find({ unplacedPools = [] }) {
      for (const { pool, problem, remedy } of unplacedPools) yield { object: `pool ${pool}`, cause: problem, remedy };
    },
  },
];
