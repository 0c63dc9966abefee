import { paginate, readPage } from "../../agent/http/page.ts";
import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { listOverlayAssignments } from "../../cluster/allocation/overlay-entries.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { ContainerLink } from "../../inventory/container.ts";
import { isReachable } from "../../inventory/reachable.ts";
import type { Inventory } from "../../inventory/workload.ts";
import { memoLast, memoWeak } from "../../lib/collections/memo.ts";
import { NetError } from "../../lib/error.ts";
import {
  isSingleHost,
  listMembers,
  type NetworkMember,
  type Scope,
  ShortNames,
  toNamedContainer,
} from "../short-names.ts";

/** A container on one network. */
export interface ShortNameEntry {
  /** The overlay, or the runtime's name for a single-host network of this node. */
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

/** All network members by page key, sorted. */
const indexByKey = memoWeak((inventory: Inventory) =>
  memoLast((self: string): ReadonlyMap<string, NetworkMember> => {
    const members = inventory.containers().flatMap((workload) => {
      const container = toNamedContainer(workload, self);
      return container === undefined ? [] : listMembers(workload.id, container);
    });
    return new Map([...members].map((each) => [pageKey(each), each] as const).sort(([a], [b]) => (a < b ? -1 : 1)));
  }),
);

/**
 * Lists the containers that have short names, sorted by network and container name. With the parameter `name`, lists
 * the containers that the name resolves to for a container on this node, on each network.
 */
export function buildShortNamePage(state: Pick<ApiState, "facts" | "self">, query: URLSearchParams): ShortNamePage {
  const { network, name, limit, after } = readQuery(query, ["network", "name", "limit", "after"]);
  const snapshot = state.facts();
  const all = indexByKey(snapshot.inventory)(state.self.id);
  const overlays = listOverlays(snapshot, state.self.id);
  const networks = new Set([...overlays.keys(), ...all.values().map(nameNetwork)]);
  if (network !== undefined && !networks.has(network)) throw unknownNetworkError(network);

  const isClosed = (overlay: string): boolean => overlays.get(overlay)?.closed === true;
  const resolve = (wanted: string): Set<string> => {
    const table = new ShortNames(
      { self: state.self.id, isClosed },
      all.values().map(({ key, container }) => [key, container]),
    );
    const scopes = new Map<string, Scope>();
    for (const { overlay, network } of all.values().map((each) => each.network))
      scopes.set(`${overlay} ${network}`, { overlay, network });
    return new Set([...scopes.values()].flatMap((scope) => table.find([scope], wanted)).map(pageKey));
  };
  const resolved = name === undefined ? undefined : resolve(name);
  const find = (key: string): ShortNameEntry | undefined => {
    const member = resolved?.has(key) === false ? undefined : all.get(key);
    const isListed = member !== undefined && (network === undefined || nameNetwork(member) === network);
    return isListed ? toEntry(member) : undefined;
  };
  const { entries, total, next } = paginate([...all.keys()], find, readPage(limit, after));
  return { total, containers: entries, ...(next !== undefined && { next }) };
}

function listOverlays({ assignments }: Snapshot, self: string): Map<string, { readonly closed?: boolean }> {
  const own = assignments.get(self)?.body;
  return new Map((own === undefined ? [] : listOverlayAssignments(own)).map((overlay) => [overlay.name, overlay]));
}

/** The container name is truncated so that the key stays within the length limit of a cursor. */
function pageKey(member: NetworkMember): string {
  const { owner, body } = member.container;
  return [nameNetwork(member), body.name.slice(0, 253), owner, body.id, member.network.addresses[0]].join(" ");
}

function nameNetwork({ network }: NetworkMember): string {
  return isSingleHost(network) ? network.network : network.overlay;
}

function toEntry(member: NetworkMember): ShortNameEntry {
  const { owner: node, nodeName = node, body } = member.container;
  const { network: runtimeNetwork, addresses, aliases, links = [] } = member.network;
  return {
    network: nameNetwork(member),
    runtimeNetwork,
    container: body.name,
    id: body.id,
    node,
    nodeName,
    stale: !isReachable(member),
    addresses,
    aliases,
    links,
  };
}

function unknownNetworkError(network: string): NetError {
  return new NetError("not-found", {
    tried: `list the short names on network ${JSON.stringify(network.slice(0, 100))}`,
    reason: "the cluster has no network of that name",
    remedy: "list the networks with `dcos-net network ls`",
  });
}
