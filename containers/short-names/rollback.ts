import { bootId } from "../../agent/host/process.ts";
import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { podmanFileName } from "../../inventory/adapters/file/podman-files.ts";
import { isRecordFileName, recordDirectory } from "../../lib/host/container-records.ts";
import { isBefore } from "../../lib/releases.ts";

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

/** Up to 0.4.0, a single-host Podman network has only the long names, whose domain its containers no longer search. */
export function listPodmanLosses({
  config,
  files,
  release,
}: Pick<RollbackContext, "config" | "files" | "release">): RollbackEffect[] {
  if (!isBefore(release, "0.5.0") || config.short_names === "off" || config.task_dir === "") return [];
  // The name of a record begins with the container ID, and only Podman 5 containers with DNS have a task file.
  const isAffected = (name: string): boolean =>
    name.endsWith(".record") && files.stat(`${config.task_dir}/${podmanFileName(bootId(), name)}`) !== undefined;
  if (!files.list(recordDirectory(config.run_dir)).some(isAffected)) return [];
  return [{ loss: "short names on single-host Podman networks, until you restart the containers" }];
}
