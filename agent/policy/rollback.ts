import { readPolicyDocuments } from "../../cluster/policy-store.ts";
import type { RollbackContext, RollbackEffect } from "../../host/rollback/effects.ts";

export function listRollbackEffects({ definition }: RollbackContext): RollbackEffect[] {
  const names = [...readPolicyDocuments(definition).keys()];
  if (names.length === 0) return [];
  const effect = "this node no longer enforces any policy, and other nodes cannot select its tasks by label or group";
  return [{ loss: `network policies (${names.join(", ")}): ${effect}` }];
}
