import { bootId } from "../../agent/host/process.ts";
import type { RollbackContext, RollbackEffect } from "../../agent/rollback/effects.ts";
import { podmanFileName } from "../../inventory/adapters/file/podman-files.ts";
import {
  ALLOCATION_ID,
  ALLOCATION_ID_LENGTH,
  isRecordFileName,
  recordDirectory,
} from "../../lib/host/container-records.ts";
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

/**
 * Up to 0.4.0, a single-host Podman network has only the long names, whose domain its containers no longer search. Such
 * a release does not update the `.record` files either, so the next upgrade would publish outdated addresses.
 */
export function handOverRecords({
  config,
  files,
  release,
}: Pick<RollbackContext, "config" | "files" | "release">): RollbackEffect[] {
  const directory = recordDirectory(config.run_dir);
  const listRecords = (): string[] => files.list(directory).filter((name) => name.endsWith(".record"));
  if (!isBefore(release, "0.5.0") || listRecords().length === 0) return [];
  const remove = (): void => {
    for (const name of listRecords()) files.remove(`${directory}/${name}`);
  };
  const removal: RollbackEffect = {
    resource: { what: "container records that the earlier release does not update", since: "0.5.0", remove },
  };
  // The name of a record begins with the container ID, and only Podman 5 containers with DNS have a task file.
  const hasNames = (name: string): boolean =>
    files.stat(`${config.task_dir}/${podmanFileName(bootId(), name)}`) !== undefined;
  const hasPodman = config.short_names !== "off" && config.task_dir !== "" && listRecords().some(hasNames);
  const hasNomad = listRecords().some((name) => ALLOCATION_ID.test(name.slice(0, ALLOCATION_ID_LENGTH)));
  return [
    ...(hasPodman ? [{ loss: "short names on single-host Podman networks, until you restart the containers" }] : []),
    ...(hasNomad ? [{ loss: "Nomad: allocations lose their names, services and policy identities" }] : []),
    removal,
  ];
}
