import type { App } from "../../agent/feature.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { formatFlowCacheReport } from "../../overlay/flow-cache/report.ts";
import type { TraceContext } from "./context.ts";
import type { TraceOrigin } from "./origin.ts";

/** A probe never takes the path of a cached connection. The shortcut needs no note, because a capture pauses it. */
export function noteFlowCache({ files }: App, { hasAgent, config }: TraceContext, origin: TraceOrigin): string[] {
  const cache = hasAgent && origin.isContainer ? readStatus(files, config.run_dir)?.flowCache : undefined;
  if (cache === undefined || cache.connections === 0) return [];
  return [
    `the probes do not test the flow cache (${formatFlowCacheReport(cache)}); to rule it out, set flow_cache to off`,
  ];
}
