import { listTable } from "../../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import { checkpointPaths } from "../counters-file.ts";
import { TRAFFIC_TABLE } from "../table.ts";

export function listTrafficResources({ config, kernel, files }: Host): ManagedResource[] {
  const paths = checkpointPaths(config.run_dir).filter((path) => files.stat(path) !== undefined);
  return [
    ...listTable({ config, kernel }, TRAFFIC_TABLE),
    ...listTable({ config, kernel }, TRAFFIC_TABLE, {}, "bridge"),
    ...paths.map((path) => ({ what: `file ${path}`, remove: () => void files.remove(path) })),
  ];
}
