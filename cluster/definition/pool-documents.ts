import type { Cancel } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import type { Receipt } from "./changes/operator-change.ts";
import type { ClusterDefinition } from "./definition.ts";
import { poolKind, type StoredPool } from "./kinds/pool.ts";

const MAX_DOCUMENT_BYTES = 32 * 1024;

/** Stores layer 7 pool definitions in the cluster definition. */
export class PoolDocuments {
  readonly #definition: ClusterDefinition;
  readonly #now: () => number;

  constructor(definition: ClusterDefinition, now: () => number) {
    this.#definition = definition;
    this.#now = now;
  }

  /** Returns the latest version of each pool by name, including deleted pools. */
  latest(): ReadonlyMap<string, StoredPool> {
    return this.#definition.list(poolKind);
  }

  subscribe(onChange: () => void): Cancel {
    return this.#definition.subscribe(poolKind, onChange);
  }

  /**
   * Writes a definition, or deletes the pool if `document` is undefined. Resolves once the reachable nodes have stored
   * the change. Rejects with a NetError `invalid` if the definition is too large.
   */
  async write(
    name: string,
    document: string | undefined,
    nodes?: readonly string[],
    change = this.#definition.changes.open({ tried: `change pool ${name}`, force: undefined }),
  ): Promise<Receipt> {
    const definition = this.#definition;
    const tried = `${document === undefined ? "delete" : "store"} pool ${name}`;
    if (Buffer.byteLength(document ?? "") > MAX_DOCUMENT_BYTES) {
      const reason = `the definition is larger than ${MAX_DOCUMENT_BYTES / 1024} KiB`;
      throw new NetError("invalid", { tried, reason, remedy: "split the pool" });
    }
    definition.requireWritable(tried);
    const exists = () => definition.get(poolKind, name)?.document !== undefined;
    const existed = exists();
    await change.store("pool", () => {
      if (exists() !== existed) {
        const reason = `a concurrent change has ${existed ? "deleted" : "created"} the pool`;
        throw new NetError("conflict", { tried, reason, remedy: "nothing was changed; see `dcos-net pool list`" });
      }
      const at = Math.max(this.#now(), (definition.get(poolKind, name)?.at ?? 0) + 1);
      definition.put(poolKind, name, { at, ...(document !== undefined && { document }), ...(nodes && { nodes }) });
      return [name];
    });
    return change.confirm();
  }
}
