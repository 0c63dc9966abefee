import type { Host } from "../../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../../agent/cleanup/resource.ts";
import type { Log } from "../../../lib/log.ts";
import { listMarkers } from "./marker.ts";

export async function listFlowCacheResources(host: Host, log: Log): Promise<ManagedResource[]> {
  const { hasFilters, removeFilters } = await import("./start.ts");
  return [
    ...(hasFilters(host)
      ? [{ what: "traffic filters of the flow cache", remove: () => removeFilters(host, log) }]
      : []),
    ...listMarkers(host).map((path) => ({
      what: `file ${path}`,
      remove: () => void host.files.remove(path),
    })),
  ];
}
