import type { Cancel, Clock } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import { type Change, changeKind } from "../kinds/change.ts";
import { compareRanks, type DefinitionRecord, type RecordKind } from "../record.ts";
import type { DefinitionReader } from "../record-set.ts";
import { deriveOutcome, identifyObject, listHistories, mergeSeen } from "./history.ts";
import { isMajority, listVoters } from "./majority.ts";
import { SUBJECTS, type SubjectName } from "./subjects.ts";

/** Tells the operator how far a change has spread. */
export interface Receipt {
  /** The IDs of the nodes that have the change on disk. */
  readonly storedOn: readonly string[];
  /** The number of nodes in the cluster. */
  readonly nodes: number;
  readonly hasMajority: boolean;
}

export interface ChangeRequest {
  readonly tried: string;
  /** Undefined if the client has no way to force the change. */
  readonly force: boolean | undefined;
}

/** The parts of the cluster definition that an operator's change needs. */
export interface ChangeTarget extends DefinitionReader {
  readonly self: string;
  put<T>(kind: RecordKind<T>, key: string, value: T): void;
  delete(kind: { readonly name: string }, key: string): void;
  merge(records: readonly DefinitionRecord[]): void;
  subscribe(kind: { readonly name: string }, notify: (keys: readonly string[]) => void): Cancel;
  replicate(): Promise<{ readonly stored: readonly string[] }>;
  consult(isEnough: (reached: ReadonlySet<string>) => boolean): Promise<ReadonlySet<string>>;
  listLivePeers(): { readonly direct: readonly string[]; readonly separated: readonly string[] };
}

/**
 * The path of an operator's change: call {@link admit}, validate and write the object's own record, and call
 * {@link commit}. Each confirmed change is then in effect, replaced by a change that knew of it, or a conflict.
 */
export class OperatorChanges {
  readonly #definition: ChangeTarget;
  readonly #clock: Pick<Clock, "now">;
  readonly #needsMajority: () => boolean;

  /** Must be the first subscriber, so that no feature acts on the earlier of two concurrent changes. */
  constructor(definition: ChangeTarget, clock: Pick<Clock, "now">, needsMajority: () => boolean) {
    this.#definition = definition;
    this.#clock = clock;
    this.#needsMajority = needsMajority;
    definition.subscribe(changeKind, (keys) => this.#resolve(keys));
  }

  /** If changes need a majority, fetches the records of one. Throws a NetError `unavailable` if there is none. */
  async admit({ tried, force }: ChangeRequest): Promise<void> {
    if (force === true || !this.#needsMajority()) return;
    const definition = this.#definition;
    const voters = listVoters(definition, definition.self);
    const reached = await definition.consult((side) => isMajority(definition, voters, side));
    if (isMajority(definition, voters, reached)) return;
    const override = force === undefined ? "set change_majority to warn on this node" : "pass --force";
    throw new NetError("unavailable", {
      tried,
      said: `this node reaches only ${reached.intersection(voters).size} of ${voters.size} nodes, including itself`,
      remedy: `nothing was changed; start the other nodes, use a node that reaches them, or ${override}`,
    });
  }

  /** Records and replicates the objects' current values. Throws a NetError unless the change is confirmed. */
  async commit(request: ChangeRequest, subject: SubjectName, keys: readonly string[]): Promise<Receipt> {
    const readAll = () => keys.map((key) => SUBJECTS[subject].read(this.#definition, key).value);
    const written = readAll();
    this.record(subject, keys);
    const receipt = await this.confirm(request);
    const index = readAll().findIndex((value, at) => !Bun.deepEquals(value, written[at]));
    if (index < 0) return receipt;
    const said = `a concurrent change has replaced the ${subject} ${keys[index]}`;
    throw new NetError("conflict", {
      tried: request.tried,
      said,
      remedy: "check its value, and run the command again",
    });
  }

  /** Records the objects' current values as changes that replace all changes that this node knows. */
  record(subject: SubjectName, keys: readonly string[]): void {
    const definition = this.#definition;
    const { self } = definition;
    const { read, toRecord } = SUBJECTS[subject];
    const [histories, at] = [listHistories(definition), Math.max(0, Math.floor(this.#clock.now()))];
    for (const { key, stored } of keys.map((key) => ({ key, stored: read(definition, key) }))) {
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
    }
  }

  /** Returns true if confirming the object's current value could override another node's change. */
  mayBeContested(subject: SubjectName, key: string): boolean {
    const definition = this.#definition;
    const { direct, separated } = definition.listLivePeers();
    const isConcurrent = (listHistories(definition).get(identifyObject(subject, key))?.open.length ?? 0) > 1;
    return isConcurrent || direct.length + separated.length + 1 < listVoters(definition, definition.self).size;
  }

  /** Replicates the recorded changes. Throws a NetError `unavailable` if they need a majority and have none. */
  async confirm({ tried, force }: ChangeRequest): Promise<Receipt> {
    const definition = this.#definition;
    const { stored } = await definition.replicate();
    const voters = listVoters(definition, definition.self).union(new Set(stored));
    const side = new Set([...stored, ...definition.listLivePeers().separated]);
    const receipt = { storedOn: stored, nodes: voters.size, hasMajority: isMajority(definition, voters, side) };
    if (receipt.hasMajority || force === true || !this.#needsMajority()) return receipt;
    throw new NetError("unavailable", {
      tried,
      said: `only ${stored.length} of ${receipt.nodes} nodes have stored the change`,
      remedy:
        "it is in effect on these nodes, and is lost if they fail; check `dcos-net status`, and run the command again",
    });
  }

  /** Gives the latest of concurrent changes the winning record. Every node derives the same record. */
  #resolve(recordKeys: readonly string[]): void {
    const histories = listHistories(this.#definition);
    const records = recordKeys.flatMap((recordKey) => {
      const history = histories.get(recordKey.split("/")[0] ?? "");
      if (history === undefined || history.open.length < 2) return [];
      return SUBJECTS[history.subject].toRecord(history.key, deriveOutcome(history.open));
    });
    this.#definition.merge(records);
  }
}
