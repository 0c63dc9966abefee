import { isDcosMode } from "../../../agent/config/dcos-mode.ts";
import type { RollbackContext, RollbackEffect } from "../../../agent/rollback/effects.ts";
import { firewallResources } from "./resources.ts";

export function listRollbackEffects(context: RollbackContext): RollbackEffect[] {
  if (isDcosMode(context.config) || firewallResources(context).length === 0) return [];
  return [
    {
      loss: "host firewall management: the current rules stay, but are no longer updated or restored; add your own rules",
    },
  ];
}
