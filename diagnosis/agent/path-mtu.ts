import type { PathObservation } from "../../services/reachability/observation.ts";

/**
 * Tracks each peer's probed path MTU, in bytes, if that MTU is below the link MTU. While no new measurement is
 * available, the peer keeps its last measured MTU.
 */
export class PathMtuTracker {
  readonly #mtus = new Map<string, number>();

  get mtus(): ReadonlyMap<string, number> {
    return this.#mtus;
  }

  /** Drops the MTUs of nodes that have left the overlay. */
  retain(nodes: readonly { readonly name: string }[]): void {
    if (this.#mtus.size === 0) return;
    const names = new Set(nodes.map(({ name }) => name));
    for (const node of this.#mtus.keys()) if (!names.has(node)) this.#mtus.delete(node);
  }

  update(paths: readonly Pick<PathObservation, "node" | "full">[]): void {
    for (const { node, full } of paths) {
      if (full?.passes === true) this.#mtus.delete(node);
      else if (full?.pathMtu !== undefined) this.#mtus.set(node, full.pathMtu);
    }
  }
}
