import type { Inventory, Workload } from "../../../inventory/workload.ts";

/** Tracks the containers of each network by node, at a cost proportional to the changes. */
export class NetworkMembers {
  /** The IDs of the workloads, by network and node ID. */
  readonly #byNetwork = new Map<string, Map<string, Set<string>>>();
  #inventory: Inventory | undefined;

  /** Without an inventory, releases the previous one. */
  update(inventory: Inventory | undefined): void {
    const previous = this.#inventory;
    this.#inventory = inventory;
    if (inventory === undefined) this.#byNetwork.clear();
    else if (previous === undefined) for (const workload of inventory.containers()) this.#add(workload);
    else {
      for (const id of inventory.containersSince(previous)) {
        this.#remove(previous.get(id));
        this.#add(inventory.get(id));
      }
    }
  }

  listNodes(network: string): string[] {
    return [...(this.#byNetwork.get(network)?.keys() ?? [])];
  }

  #add(workload: Workload | undefined): void {
    if (workload === undefined) return;
    for (const network of listNetworks(workload)) {
      const nodes = this.#byNetwork.getOrInsertComputed(network, () => new Map());
      nodes.getOrInsertComputed(workload.node, () => new Set()).add(workload.id);
    }
  }

  #remove(workload: Workload | undefined): void {
    if (workload === undefined) return;
    for (const network of listNetworks(workload)) {
      const nodes = this.#byNetwork.get(network);
      const ids = nodes?.get(workload.node);
      ids?.delete(workload.id);
      if (ids?.size === 0) nodes?.delete(workload.node);
      if (nodes?.size === 0) this.#byNetwork.delete(network);
    }
  }
}

function listNetworks({ container }: Workload): string[] {
  return container?.networks.flatMap(({ overlay }) => overlay ?? []) ?? [];
}
