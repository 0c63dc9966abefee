import type { TermLog } from "../../../cluster/allocation/store.ts";
import type { ClusterDefinition } from "../../../cluster/definition/definition.ts";
import { ChangeLog } from "../../../cluster/masters/change-log.ts";
import { NetError } from "../../../lib/error.ts";

/** An engine's log in memory, with one leader at a time. */
export class MemoryEngine {
  readonly entries = new Map<string, Uint8Array>();
  /** The number of entries that the engine still writes before it fails. */
  writesLeft = Number.POSITIVE_INFINITY;
  #leader: { readonly definition: ClusterDefinition; readonly log: ChangeLog } | undefined;

  elect(definition: ClusterDefinition): ChangeLog {
    const termLog: TermLog = {
      read: async () => new Map([...this.entries].sort(([a], [b]) => (a < b ? -1 : 1))),
      write: async (writes) => {
        for (const { name, data } of writes) {
          if (this.writesLeft-- <= 0)
            throw new NetError("unavailable", { tried: "write", reason: "the engine failed" });
          if (data === undefined) this.entries.delete(name);
          else this.entries.set(name, data);
        }
      },
    };
    this.#leader = { definition, log: new ChangeLog(termLog, definition) };
    return this.#leader.log;
  }

  /** Orders the changes of a node. */
  attach(definition: ClusterDefinition): ClusterDefinition {
    const requireLeader = () => {
      if (this.#leader !== undefined) return this.#leader;
      throw new NetError("unavailable", { tried: "reach the leader", reason: "there is none" });
    };
    definition.changes.attachEngine(() => ({
      name: "memory",
      async sync() {
        const leader = requireLeader();
        await leader.log.verify();
        leader.definition.merge(definition.records());
        definition.merge(leader.definition.records());
      },
      propose: (_, proposal) => requireLeader().log.append(proposal),
    }));
    return definition;
  }
}
