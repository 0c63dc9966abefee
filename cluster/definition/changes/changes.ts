import type { Clock } from "../../../lib/clock.ts";
import { type Change, mergeSeen, withChanges } from "../record.ts";
import { listVoters } from "./majority.ts";
import { OBJECT_KINDS, type ObjectType } from "./objects.ts";
import { type ChangeEngine, type ChangeRequest, OperatorChange, type ReplicatedRecords } from "./operator-change.ts";

/** Opens operators' changes, and maintains the version vectors that reveal concurrent ones. */
export class OperatorChanges {
  readonly #definition: ReplicatedRecords;
  readonly #clock: Pick<Clock, "now">;
  #findEngine: () => ChangeEngine | undefined = () => undefined;
  #lastProposal: Promise<unknown> = Promise.resolve();

  constructor(definition: ReplicatedRecords, clock: Pick<Clock, "now">) {
    this.#definition = definition;
    this.#clock = clock;
  }

  /** `find` returns the engine that must order a change that starts now, if any. */
  attachEngine(find: () => ChangeEngine | undefined): void {
    this.#findEngine = find;
  }

  open(request: ChangeRequest): OperatorChange {
    return new OperatorChange(request, {
      definition: this.#definition,
      engine: request.bypassesEngine ? undefined : this.#findEngine(),
      record: (type, keys) => this.record(type, keys),
      enqueue: (work) => {
        const result = this.#lastProposal.then(work);
        this.#lastProposal = result.catch(() => undefined);
        return result;
      },
    });
  }

  /** Marks the objects' current values as changes that replace all changes that this node knows. */
  record(type: ObjectType, keys: readonly string[]): { key: string; change: Change }[] {
    const definition = this.#definition;
    const author = definition.self;
    const at = Math.max(0, Math.floor(this.#clock.now()));
    // With the time as its lower bound, a version also compares with those in a backup of another cluster.
    const version = Math.max(definition.maxVersion + 1, at);
    return keys.map((key) => {
      const { rank = [], value, changes = [] } = definition.record(OBJECT_KINDS[type], key) ?? {};
      const seen = mergeSeen(changes);
      seen.set(author, (seen.get(author) ?? 0) + 1);
      const change = { author, at, seen: Object.fromEntries(seen), value: value ?? null };
      definition.merge([withChanges({ kind: OBJECT_KINDS[type].name, key, rank, version, author, value }, [change])]);
      return { key, change };
    });
  }

  /** Returns true if confirming the object's current value could override another node's change. */
  mayBeContested(type: ObjectType, key: string): boolean {
    const definition = this.#definition;
    const { direct, separated } = definition.listLivePeers();
    const isConcurrent = (definition.record(OBJECT_KINDS[type], key)?.changes?.length ?? 0) > 1;
    return isConcurrent || direct.length + separated.length + 1 < listVoters(definition).size;
  }
}
