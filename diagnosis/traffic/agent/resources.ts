import { listTable } from "../../../agent/cleanup/feature-tables.ts";
import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import { checkpointPaths } from "../counters-file.ts";
import { TRAFFIC_TABLE } from "../table.ts";

export function listTrafficResources({ config, kernel, files }: Host): ManagedResource[] {
  const paths = checkpointPaths(config.run_dir).filter((path) => files.stat(path) !== undefined);
  return [
    ...listTable({ config, kernel }, TRAFFIC_TABLE, { since: "0.3.0" }),
    ...listTable({ config, kernel }, TRAFFIC_TABLE, { since: "0.4.0" }, "bridge"),
    ...paths.map((path) => ({ since: "0.3.0" as const, what: `file ${path}`, remove: () => void files.remove(path) })),
  ];
}
