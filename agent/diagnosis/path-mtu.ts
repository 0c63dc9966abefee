import type { PathObservation } from "../../diagnosis/observations.ts";

/**
 * Tracks each peer's probed path MTU, in bytes, if that MTU is below the link MTU. The previous value is kept while a
 * measurement is unavailable.
 */
export class PathMtuTracker {
  readonly #mtus = new Map<string, number>();

  get most(): ReadonlyMap<string, number> {
    return this.#mtus;
  }

  update(paths: readonly Pick<PathObservation, "node" | "full">[]): void {
    for (const { node, full } of paths) {
      if (full?.passes === true) this.#mtus.delete(node);
      else if (full?.most !== undefined) this.#mtus.set(node, full.most);
    }
  }
}
