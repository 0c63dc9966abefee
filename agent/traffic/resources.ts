import type { Host } from "../../host/cleanup/host.ts";
import type { ManagedResource } from "../../host/cleanup/resource.ts";
import { isDcosMode } from "../../host/settings/dcos-mode.ts";
import { removeTable } from "../../kernel/nft/protected-table.ts";
import { hasTable } from "../../kernel/nft/table-reader.ts";
import { checkpointPaths } from "../../traffic/counters-file.ts";
import { TRAFFIC_TABLE } from "../../traffic/table.ts";

export function listTrafficResources({ config, kernel, files }: Host): ManagedResource[] {
  // In the DC/OS mode, even a query must not make the kernel load nf_tables.
  const isPresent = !isDcosMode(config) && hasTable(kernel, TRAFFIC_TABLE);
  const table = {
    since: "0.3.0" as const,
    what: `table inet ${TRAFFIC_TABLE}`,
    remove: () => removeTable(kernel.nftables, TRAFFIC_TABLE),
  };
  const paths = checkpointPaths(config.run_dir).filter((path) => files.stat(path) !== undefined);
  return [
    ...(isPresent ? [table] : []),
    ...paths.map((path) => ({ since: "0.3.0" as const, what: `file ${path}`, remove: () => void files.remove(path) })),
  ];
}
