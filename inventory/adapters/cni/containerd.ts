import { CONTAINERD_BUNDLES } from "../../../lib/host/container-records.ts";
import type { Files } from "../../../lib/storage/files.ts";
import type { Workload } from "../../workload.ts";

export type RuntimeNames = Pick<Workload, "runtime" | "group" | "service">;

/**
 * Recognizes a container of `ctr`, which tells the plugin nothing but the ID `NAMESPACE-NAME`. Both parts can contain
 * hyphens, so only containerd's bundle directory shows where the name begins.
 */
export function identifyCtrContainer(files: Pick<Files, "list" | "stat">, id: string): RuntimeNames | undefined {
  for (const namespace of files.list(CONTAINERD_BUNDLES)) {
    const service = id.startsWith(`${namespace}-`) ? id.slice(namespace.length + 1) : "";
    if (/^\w/.test(service) && files.stat(`${CONTAINERD_BUNDLES}/${namespace}/${service}`) !== undefined)
      return { runtime: "containerd", group: namespace === "default" ? "containerd" : namespace, service };
  }
  return undefined;
}
