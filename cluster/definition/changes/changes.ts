import type { Cancel, Clock } from "../../../lib/clock.ts";
import { type Change, changeKind } from "../kinds/change.ts";
import { compareRanks, type RecordKind } from "../record.ts";
import type { ChangeEngine } from "./engine.ts";
import { deriveOutcome, identifyObject, listHistories, mergeSeen } from "./history.ts";
import { listVoters } from "./majority.ts";
import { type ChangeRequest, OperatorChange, type ReplicatedRecords } from "./operator-change.ts";
import { SUBJECTS, type SubjectName } from "./subjects.ts";

/** The parts of the cluster definition that operators' changes need. */
export interface ChangeTarget extends ReplicatedRecords {
  put<T>(kind: RecordKind<T>, key: string, value: T): void;
  delete(kind: { readonly name: string }, key: string): void;
  subscribe(kind: { readonly name: string }, notify: (keys: readonly string[]) => void): Cancel;
}

/** Keeps the history that shows whether a confirmed change is in effect, knowingly replaced, or a conflict. */
export class OperatorChanges {
  readonly #definition: ChangeTarget;
  readonly #clock: Pick<Clock, "now">;
  #findEngine: () => ChangeEngine | undefined = () => undefined;
  #lastProposal: Promise<unknown> = Promise.resolve();

  /** Must be the first subscriber, so that no feature acts on the earlier of two concurrent changes. */
  constructor(definition: ChangeTarget, clock: Pick<Clock, "now">) {
    this.#definition = definition;
    this.#clock = clock;
    definition.subscribe(changeKind, (keys) => this.#resolve(keys));
  }

  /** `find` returns the engine that must order a change that starts now, if any. */
  attachEngine(find: () => ChangeEngine | undefined): void {
    this.#findEngine = find;
  }

  open(request: ChangeRequest): OperatorChange {
    return new OperatorChange(request, {
      definition: this.#definition,
      engine: this.#findEngine(),
      record: (subject, keys) => this.record(subject, keys),
      enqueue: (work) => {
        const result = this.#lastProposal.then(work);
        this.#lastProposal = result.catch(() => undefined);
        return result;
      },
    });
  }

  /** Records the objects' current values as changes that replace all changes that this node knows. */
  record(subject: SubjectName, keys: readonly string[]): Change[] {
    const definition = this.#definition;
    const { self } = definition;
    const { read, toRecord } = SUBJECTS[subject];
    const [histories, at] = [listHistories(definition), Math.max(0, Math.floor(this.#clock.now()))];
    const objects = keys.map((key) => ({ key, stored: read(definition, key) }));
    return objects.map(({ key, stored }) => {
      const id = identifyObject(subject, key);
      const { all = [], open = [] } = histories.get(id) ?? {};
      const replaced = deriveOutcome(open);
      // The object's own record can lag behind its history, because records replicate one by one.
      const order = compareRanks(stored.rank, replaced.rank);
      const isBehind = open.length > 0 && (order < 0 || stored.version <= replaced.version);
      const version = Math.max(stored.version, replaced.version) + 1;
      const position = isBehind ? { ...stored, rank: order < 0 ? replaced.rank : stored.rank, version } : stored;
      if (isBehind) definition.merge([toRecord(key, position)]);
      const seen = mergeSeen(all);
      seen.set(self, Math.max(seen.get(self) ?? 0, definition.record(changeKind, `${id}/${self}`)?.rank[0] ?? 0) + 1);
      const change: Change = { subject, key, author: self, at, seen: Object.fromEntries(seen), ...position };
      definition.put(changeKind, `${id}/${self}`, change);
      for (const { author } of all) if (author !== self) definition.delete(changeKind, `${id}/${author}`);
      return change;
    });
  }

  /** Returns true if confirming the object's current value could override another node's change. */
  mayBeContested(subject: SubjectName, key: string): boolean {
    const definition = this.#definition;
    const { direct, separated } = definition.listLivePeers();
    const isConcurrent = (listHistories(definition).get(identifyObject(subject, key))?.open.length ?? 0) > 1;
    return isConcurrent || direct.length + separated.length + 1 < listVoters(definition, definition.self).size;
  }

  /**
   * Gives the latest of concurrent changes the winning record. Every node derives the same record. A single change gets
   * one if its own record is still in transit, or the next change would replace a value that it has never read.
   */
  #resolve(recordKeys: readonly string[]): void {
    const histories = listHistories(this.#definition);
    const records = recordKeys.flatMap((recordKey) => {
      const history = histories.get(recordKey.split("/")[0] ?? "");
      if (history === undefined) return [];
      const { subject, key, open } = history;
      const [outcome, { read, toRecord }] = [deriveOutcome(open), SUBJECTS[subject]];
      if (open.length > 1) return toRecord(key, outcome);
      // The policies of one change must take effect together, and a policy is always written as a whole.
      if (subject === "policy") return [];
      const { rank, version } = read(this.#definition, key);
      return (compareRanks(rank, outcome.rank) || version - outcome.version) < 0 ? toRecord(key, outcome) : [];
    });
    this.#definition.merge(records);
  }
}
