import { formatCount } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import type { TraceContext } from "./context.ts";
import type { TraceOrigin } from "./origin.ts";

/** A probe is a new connection, so it never takes the path of a container's cached connections. */
export function noteFlowCache({ files }: App, { hasAgent, config }: TraceContext, origin: TraceOrigin): string[] {
  const cache = hasAgent && origin.isContainer ? readStatus(files, config.run_dir)?.flowCache : undefined;
  if (cache?.state !== "active") return [];
  const count = formatCount(cache.connections, "busy connection");
  return [`the probes do not use the flow cache, which forwards ${count}; to rule it out, set flow_cache to off`];
}
