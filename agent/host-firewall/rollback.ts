import type { RollbackContext, RollbackEffect } from "../../host/rollback/effects.ts";
import { isDcosMode } from "../../host/settings/dcos-mode.ts";
import { firewallResources } from "./resources.ts";

export function listRollbackEffects(context: RollbackContext): RollbackEffect[] {
  if (isDcosMode(context.config) || firewallResources(context).length === 0) return [];
  return [
    {
      loss: "host firewall management: the current rules stay, but are no longer updated or restored; add your own rules",
    },
  ];
}
