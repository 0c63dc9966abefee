import type { DiagnosisRule } from "../../../agent/health/rule.ts";

export interface VipPoolObservations {
  /** Nodes that allocate virtual IPs outside this node's pool. */
  readonly poolMismatches?: readonly { node: string; name: string; key: string; address: string; pool: string }[];
}

export const VIP_POOL_RULES: readonly DiagnosisRule<VipPoolObservations>[] = [
  {
    kind: "setting-mismatch",
    severity: "degraded",
    *find({ poolMismatches = [] }) {
      for (const { node, name, key, address, pool } of poolMismatches) {
        yield {
          object: `${key} on node ${name}`,
          cause: `${name} allocated the virtual IP ${address}, which is outside this node's pool, so the virtual IP's name resolves to different addresses on the two nodes`,
          remedy: `set ${key} to ${JSON.stringify(pool)} on ${name}, and restart its agent`,
          owner: node,
        };
      }
    },
  },
];
