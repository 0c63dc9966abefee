import { readPolicyDocuments } from "../../cluster/policy-store.ts";
import { hasTable } from "../../host/cleanup/feature-tables.ts";
import type { RollbackContext, RollbackEffect } from "../../host/rollback/effects.ts";
import { POLICY_TABLE } from "../../policy/table/objects.ts";
import { pinIdentities } from "../../policy/table/pin-identities.ts";

export function listRollbackEffects({ definition }: RollbackContext): RollbackEffect[] {
  const names = [...readPolicyDocuments(definition).keys()];
  if (names.length === 0) return [];
  const effect = "this node no longer enforces any policy, and other nodes cannot select its tasks by label or group";
  return [{ loss: `network policies (${names.join(", ")}): ${effect}` }];
}

export function listHandOverEffects(context: RollbackContext): RollbackEffect[] {
  if (context.release !== "0.3.0" || !hasTable(context, POLICY_TABLE)) return [];
  const what = "dependence of the policy rules on their maps";
  return [{ resource: { what, since: "0.4.0", remove: () => pinIdentities(context.kernel.nftables) } }];
}
