import { hasTable } from "../../agent/cleanup/feature-tables.ts";
import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { readPolicyDocuments } from "../../cluster/definition/policy-documents.ts";
import { POLICY_TABLE } from "../table/objects.ts";
import { pinIdentities } from "../table/pin-identities.ts";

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
