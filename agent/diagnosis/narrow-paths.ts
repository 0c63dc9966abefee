import type { PathSeen } from "../../diagnosis/observations.ts";

/**
 * Tracks the probed path MTU, in bytes, of nodes for which it is below the link MTU. The previous value is kept while a
 * measurement is unavailable.
 */
export class NarrowPaths {
  readonly #most = new Map<string, number>();

  get most(): ReadonlyMap<string, number> {
    return this.#most;
  }

  follow(paths: readonly Pick<PathSeen, "node" | "full">[]): void {
    for (const { node, full } of paths) {
      if (full?.passes === true) this.#most.delete(node);
      else if (full?.most !== undefined) this.#most.set(node, full.most);
    }
  }
}
