import { changeKind } from "../kinds/change.ts";
import { type DefinitionRecord, hashText } from "../record.ts";
import { type DefinitionReader, RecordSet } from "../record-set.ts";
import { identifyObject, listHistories } from "./history.ts";
import { isSubjectName, SUBJECTS } from "./subjects.ts";

/** The records of one change, which take effect only if the changed objects still have the versions in `basis`. */
export interface Proposal {
  readonly records: readonly DefinitionRecord[];
  readonly basis: string;
}

export interface EngineRequest {
  readonly tried: string;
  /** Whether the operator has forced the change. Undefined if it cannot succeed without the engine. */
  readonly force: boolean | undefined;
}

/** Orders changes in etcd or ZooKeeper. The methods reject with a NetError. */
export interface ChangeEngine {
  /** The product's name, for messages. */
  readonly name: string;
  /** Merges every change that the engine has stored so far into this node's definition. */
  sync(request: EngineRequest): Promise<void>;
  /** Resolves to false if the basis is outdated and nothing was stored. */
  propose(request: EngineRequest, proposal: Proposal): Promise<boolean>;
}

/**
 * Identifies the versions that `definition` has of the objects that `records` change. It covers each object's history
 * and its own record, because they replicate separately.
 */
export function computeBasis(definition: DefinitionReader, records: readonly DefinitionRecord[]): string {
  const histories = listHistories(definition);
  const versions = [...RecordSet.from(records).list(changeKind).values()].map(({ subject, key }) => {
    const { rank, version } = isSubjectName(subject)
      ? SUBJECTS[subject].read(definition, key)
      : { rank: [], version: 0 };
    const open = histories.get(identifyObject(subject, key))?.open ?? [];
    return [rank, version, open.map(({ author, seen }) => [author, seen[author]])];
  });
  return hashText(JSON.stringify(versions));
}
