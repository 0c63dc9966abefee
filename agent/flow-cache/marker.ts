import type { Host } from "../../host/cleanup/host.ts";

/** This file exists while filters may be attached, so that an agent with `flow_cache: off` need not search for them. */
export function markerPath({ config }: Host): string {
  return `${config.run_dir}/flow-cache`;
}

export function hasMarker(host: Host): boolean {
  return host.files.stat(markerPath(host)) !== undefined;
}
