import type { RollbackContext, RollbackEffect } from "../../../agent/rollback/effects.ts";

export function listRollbackEffects({ config }: RollbackContext): RollbackEffect[] {
  if (config.migration_mode === "none") return [];
  return [
    { blocker: "the release cannot maintain this host's migration from DC/OS; run `dcos-net migrate undo` first" },
  ];
}
