import { ignoreNetError } from "../../lib/error.ts";
import type { App } from "../feature.ts";
import type { NodeEntry } from "../http/nodes.ts";
import { type ApiOptions, queryAgent } from "./api-option.ts";

/** Returns the name of the node with this ID or address, or else the argument. */
export type NodeNamer = (idOrAddress: string) => string;

export const keepNodeId: NodeNamer = (text) => text;

export async function loadNodeNames(app: App, options: ApiOptions): Promise<NodeNamer> {
  return options.json === true ? keepNodeId : nameNodes(await loadNodes(app, options));
}

/** A static cluster has no node list, and a listing is still correct with IDs. */
export async function loadNodes(app: App, options: ApiOptions): Promise<readonly NodeEntry[]> {
  return ((await queryAgent(app, options, "/v1/nodes").catch(ignoreNetError)) ?? []) as readonly NodeEntry[];
}

/** A reinstalled host appears twice, with one name and address, so its nodes keep their IDs. */
export function nameNodes(nodes: readonly Pick<NodeEntry, "id" | "hostname" | "addresses">[]): NodeNamer {
  const byName = Map.groupBy(nodes, ({ hostname }) => hostname);
  const names = new Map<string, string>();
  for (const { id, hostname, addresses } of nodes) {
    if (hostname === "" || byName.get(hostname)?.length !== 1) continue;
    for (const key of [id, ...addresses]) names.set(key, names.has(key) && key !== id ? key : hostname);
  }
  return (text) => names.get(text) ?? text;
}
