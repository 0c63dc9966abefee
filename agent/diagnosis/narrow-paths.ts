import type { PathSeen } from "../../diagnosis/observations.ts";

/** Nodes to which less passes than the links say, as probes through the tunnel have shown, with the largest packet that
 *  does, in bytes. What isn't known for a while, or anew, stays as it was. */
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
