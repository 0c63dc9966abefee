import { isAlive } from "../../../agent/host/process.ts";
import { findDnsProcess, type Registration, savedTablesPath } from "../../../dns/agent/process/registration.ts";
import { readTables } from "../../../dns/process/saved-tables.ts";
import { linuxFiles } from "../../../kernel/file.ts";
import type { ClusterLab } from "../cluster-lab.ts";
import { until } from "../wait.ts";

/** Waits until a host's DNS process runs and, unless the agent is away, receives updates. */
export async function waitForDnsProcess(lab: ClusterLab, host: number, hasAgent = true): Promise<Registration> {
  let found: Registration | undefined;
  await until(() => {
    found = findDnsProcess(linuxFiles, lab.path(host, "run"));
    return found !== undefined && isAlive(found) && (found.staleSince === undefined) === hasAgent;
  }, `the DNS process of host ${host}`);
  return found as Registration;
}

/** Waits until the tables from which a DNS process would restart include a name that starts with `label`. */
export function waitForSavedName(runDir: string, label: string): Promise<void> {
  const read = () => JSON.stringify([...(readTables(linuxFiles, savedTablesPath(runDir))?.batches ?? [])]);
  return until(() => read().includes(`"name":"${label}.`), `the saved name ${label}`);
}
