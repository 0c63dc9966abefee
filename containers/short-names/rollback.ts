import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { isRecordFileName, recordDirectory } from "../../lib/host/container-records.ts";

export function listRollbackEffects({ config, files }: RollbackContext): RollbackEffect[] {
  const hasContainers =
    files.list(config.docker_dir).some((name) => name.startsWith("endpoint-")) ||
    files.list(recordDirectory(config.run_dir)).some(isRecordFileName);
  if (config.short_names === "off" || config.dns === "off" || !hasContainers) return [];
  return [
    {
      loss: "short names: containers no longer resolve container names across hosts, and need --dns for cluster names",
    },
  ];
}
