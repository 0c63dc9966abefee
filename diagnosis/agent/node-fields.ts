import { NODE_FIELDS, type NodeEntry } from "../../agent/http/nodes.ts";
import { lossRatio } from "../../services/reachability/loss.ts";
import type { PathObservation } from "../../services/reachability/observation.ts";
import { PATH_STATE } from "./state.ts";

declare module "../../agent/http/nodes.ts" {
  interface NodeEntry {
    /** Round-trip time and loss ratio of tunnel probes. Omitted if the node is not probed. */
    readonly path?: { readonly delayMs?: number; readonly loss: number };
  }
}

export const PATH_FIELDS = NODE_FIELDS.add((state) => {
  const paths = new Map(PATH_STATE.read(state)?.map((path) => [path.node, { path: toPathEntry(path) }]));
  return (id) => paths.get(id);
});

function toPathEntry(path: PathObservation): NonNullable<NodeEntry["path"]> {
  const { delayMs } = path;
  return { ...(delayMs !== undefined && { delayMs: Math.round(delayMs * 1000) / 1000 }), loss: lossRatio(path) };
}
