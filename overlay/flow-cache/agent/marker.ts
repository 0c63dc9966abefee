import type { Host } from "../../../agent/cleanup/host.ts";

/** This file exists while programs may be attached, so that a disabled cache need not search for them. */
export function markerPath({ config }: Host): string {
  return `${config.run_dir}/flow-cache`;
}

export function watchFilePath({ config }: Host): string {
  return `${config.run_dir}/flow-cache-released`;
}

/** Lists the files that show unfinished work of the flow cache. */
export function listMarkers(host: Host): string[] {
  return [markerPath(host), watchFilePath(host)].filter((path) => host.files.stat(path) !== undefined);
}
