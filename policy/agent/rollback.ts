import { hasTable } from "../../agent/cleanup/feature-tables.ts";
import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { readPolicyDocuments } from "../../cluster/definition/policy-documents.ts";
import { tryOr } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { isBefore } from "../../lib/releases.ts";
import { parsePolicy } from "../document.ts";
import { usesServiceKey } from "../service-selector.ts";
import { POLICY_TABLE } from "../table/objects.ts";
import { pinIdentities } from "../table/pin-identities.ts";

export function listRollbackEffects({ definition }: RollbackContext): RollbackEffect[] {
  const names = [...readPolicyDocuments(definition).keys()];
  if (names.length === 0) return [];
  const effect = "this node no longer enforces any policy, and other nodes cannot select its tasks by label or group";
  return [{ loss: `network policies (${names.join(", ")}): ${effect}` }];
}

export function listHandOverEffects(context: RollbackContext): RollbackEffect[] {
  return [...listUnreadablePolicies(context), ...listTableEffects(context)];
}

function listUnreadablePolicies({ release, definition }: RollbackContext): RollbackEffect[] {
  if (!isBefore(release, "0.5.0")) return [];
  const names = [...readPolicyDocuments(definition)].flatMap(([name, text]) =>
    tryOr(() => usesServiceKey(parsePolicy(JSON.parse(text))), false) ? name : [],
  );
  if (names.length === 0) return [];
  const cause = `${release} would ignore the policies or rules with the selector key "service" (${formatList(names)})`;
  return [{ blocker: `${cause}; select by "framework", "name" or "labels" instead, or remove these policies` }];
}

function listTableEffects(context: RollbackContext): RollbackEffect[] {
  if (context.release !== "0.3.0" || !hasTable(context, POLICY_TABLE)) return [];
  const what = "dependence of the policy rules on their maps";
  return [{ resource: { what, since: "0.4.0", remove: () => pinIdentities(context.kernel.nftables) } }];
}
