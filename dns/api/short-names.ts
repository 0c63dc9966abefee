import { memoByObject, paginate, readPage } from "../../agent/http/page.ts";
import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { listOverlayAssignments } from "../../cluster/allocation/overlay-entries.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { ContainerLink } from "../../inventory/container.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { NetError } from "../../lib/error.ts";
import { type Attachment, listAttachments, type Scope, ShortNames } from "../short-names.ts";

/** A container on one network. */
export interface ShortNameEntry {
  readonly network: string;
  /** The container runtime's name for the network. */
  readonly runtimeNetwork: string;
  readonly container: string;
  readonly id: string;
  /** ID of the container's node. `nodeName` falls back to this ID. */
  readonly node: string;
  readonly nodeName: string;
  /** True if the container is unreachable. Its names then resolve only if no reachable container has them. */
  readonly stale: boolean;
  readonly addresses: readonly string[];
  /** The names that resolve to the container besides its own name. */
  readonly aliases: readonly string[];
  /** The names that only this container can resolve. */
  readonly links: readonly ContainerLink[];
}

/** The response of `GET /v1/dns/names`. */
export interface ShortNamePage {
  readonly total: number;
  readonly containers: readonly ShortNameEntry[];
  readonly next?: string;
}

/** All attachments by page key, sorted. */
const indexByKey = memoByObject((endpoints: Snapshot["endpoints"]): ReadonlyMap<string, Attachment> => {
  const attachments = [...endpoints.values()].flatMap(listAttachments);
  return new Map(attachments.map((each) => [pageKey(each), each] as const).sort(([a], [b]) => (a < b ? -1 : 1)));
});

/**
 * Lists the containers that have short names, sorted by network and container name. With the parameter `name`, lists
 * the containers that the name resolves to for a container on this node, on each network.
 */
export function buildShortNamePage(state: Pick<ApiState, "facts" | "self">, query: URLSearchParams): ShortNamePage {
  const { network, name, limit, after } = readQuery(query, ["network", "name", "limit", "after"]);
  const snapshot = state.facts();
  const all = indexByKey(snapshot.endpoints);
  const overlays = listOverlays(snapshot, state.self.id);
  const networks = new Set([...overlays.keys(), ...all.values().map((each) => each.network.overlay)]);
  if (network !== undefined && !networks.has(network)) throw unknownNetworkError(network);

  const isClosed = (overlay: string): boolean => overlays.get(overlay)?.closed === true;
  const resolve = (wanted: string): Set<string> => {
    const table = new ShortNames({ self: state.self.id, isClosed }, snapshot);
    const scopes = new Map<string, Scope>();
    for (const { overlay, network } of all.values().map((each) => each.network))
      scopes.set(`${overlay} ${network}`, { overlay, network });
    return new Set([...scopes.values()].flatMap((scope) => table.find([scope], wanted)).map(pageKey));
  };
  const resolved = name === undefined ? undefined : resolve(name);
  const find = (key: string): ShortNameEntry | undefined => {
    const attachment = resolved?.has(key) === false ? undefined : all.get(key);
    const isListed = attachment !== undefined && (network === undefined || attachment.network.overlay === network);
    return isListed ? toEntry(attachment, snapshot) : undefined;
  };
  const { entries, total, next } = paginate([...all.keys()], find, readPage(limit, after));
  return { total, containers: entries, ...(next !== undefined && { next }) };
}

function listOverlays({ assignments }: Snapshot, self: string): Map<string, { readonly closed?: boolean }> {
  const own = assignments.get(self)?.body;
  return new Map((own === undefined ? [] : listOverlayAssignments(own)).map((overlay) => [overlay.name, overlay]));
}

/** The container name is truncated so that the key stays within the length limit of a cursor. */
function pageKey({ node, endpoint, network }: Attachment): string {
  return [network.overlay, endpoint.name.slice(0, 253), node, endpoint.id, network.addresses[0]].join(" ");
}

function toEntry(attachment: Attachment, { nodes }: Snapshot): ShortNameEntry {
  const { node, endpoint, network } = attachment;
  const { overlay, addresses, aliases, links = [] } = network;
  const nodeName = nodes.get(node)?.fact.body.name ?? node;
  const { name: container, id } = endpoint;
  return {
    network: overlay,
    runtimeNetwork: network.network,
    container,
    id,
    node,
    nodeName,
    stale: !isReachable(attachment),
    addresses,
    aliases,
    links,
  };
}

function unknownNetworkError(network: string): NetError {
  return new NetError("not-found", {
    tried: `list the short names on network ${JSON.stringify(network.slice(0, 100))}`,
    said: "the cluster has no network of that name",
    remedy: "list the networks with `dcos-net network ls`",
  });
}
