import type { Snapshot, ViewDelta } from "../../facts/view.ts";
import type { Inventory } from "../../inventory/workload.ts";
import { compareText } from "../../lib/text/compare.ts";
import type { Overlay } from "../networks/cluster.ts";

/** A container that has an address on an overlay. */
export interface AddressHolder {
  readonly address: string;
  /** The node ID. */
  readonly node: string;
  readonly container: string;
}

type Reservation = Pick<Overlay, "name" | "static">;

/** Returns the containers that have the overlays' static addresses, sorted by node ID. */
export function listStaticHolders(inventory: Inventory, overlays: readonly Reservation[]): AddressHolder[] {
  const listHolders = (overlay: string, address: string): AddressHolder[] =>
    inventory.claimants(address).flatMap(({ node, container }) => {
      const hasAddress = container?.networks.some(
        (each) => each.overlay === overlay && each.addresses.includes(address),
      );
      return container !== undefined && hasAddress ? { address, node, container: container.name } : [];
    });
  return overlays
    .flatMap((overlay) => (overlay.static ?? []).flatMap((address) => listHolders(overlay.name, address)))
    .sort((a, b) => compareText(a.node, b.node));
}

/** Omits the holders on nodes whose agent is absent, because such a node cannot release an address. */
export function listLiveStaticHolders(view: Snapshot, overlays: readonly Reservation[]): AddressHolder[] {
  const isLive = ({ node }: AddressHolder): boolean => view.nodes.get(node)?.liveness !== "unreachable";
  return listStaticHolders(view.inventory, overlays).filter(isLive);
}

/**
 * Returns the node to which `self` routes each static address that is in use. A live node precedes one whose agent is
 * absent, and then the lowest node ID wins. A local container precedes both, because it always answers ARP requests.
 */
export function locateStaticAddresses(view: Snapshot, overlays: readonly Overlay[], self: string): Map<string, string> {
  const all = listStaticHolders(view.inventory, overlays);
  const ranked = [...all.filter(({ node }) => node === self), ...listLiveStaticHolders(view, overlays), ...all];
  return new Map(ranked.reverse().map(({ address, node }) => [address, node]));
}

/** Returns false if the delta cannot affect the result of {@link locateStaticAddresses}. */
export function affectsStaticAddresses({ workloads, nodes }: ViewDelta, overlays: readonly Overlay[]): boolean {
  if (overlays.every((overlay) => overlay.static === undefined)) return false;
  if (nodes.changed.some(({ before, after }) => before.liveness !== after.liveness)) return true;
  const facts = [
    ...[...workloads.added, ...workloads.removed].map(({ value }) => value),
    ...workloads.changed.flatMap(({ before, after }) => [before, after]),
  ];
  const addresses = facts.flatMap(({ body }) => body.container?.networks ?? []).flatMap((network) => network.addresses);
  return addresses.some((address) => overlays.some((overlay) => overlay.static?.includes(address)));
}
