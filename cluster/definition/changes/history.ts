import { memoWeak } from "../../../lib/collections/memo.ts";
import { compareText } from "../../../lib/text/compare.ts";
import { type Change, changeKind } from "../kinds/change.ts";
import { compareRanks, hashText } from "../record.ts";
import type { DefinitionReader } from "../record-set.ts";
import { isSubjectName, type Stored, SUBJECTS, type SubjectName } from "./subjects.ts";

/** The recorded changes of one object. */
export interface History {
  readonly subject: SubjectName;
  readonly key: string;
  readonly all: readonly Change[];
  /** The changes that no other change has replaced, the latest first. If there are several, they were concurrent. */
  readonly open: readonly Change[];
}

/** An object with a confirmed change that is neither in effect nor replaced by a change that knew of it. */
export interface Conflict {
  readonly subject: SubjectName;
  readonly key: string;
  /** The text of the value in effect. Absent if the object does not exist. */
  readonly value?: string | undefined;
  /** `node` is a node's ID, and `at` is its Unix time in milliseconds. */
  readonly discarded: readonly { readonly node: string; readonly at: number; readonly value?: string | undefined }[];
}

export function identifyObject(subject: string, key: string): string {
  return hashText(`${subject}/${key}`);
}

/** Returns the histories by {@link identifyObject}. */
export function listHistories(definition: DefinitionReader): ReadonlyMap<string, History> {
  return groupChanges(definition.list(changeKind));
}

const groupChanges = memoWeak((changes: ReadonlyMap<string, Change>) => {
  const histories = new Map<string, History>();
  for (const [id, group] of Map.groupBy(changes, ([recordKey]) => recordKey.split("/")[0] ?? "")) {
    const all = group.map(([, change]) => change);
    const { subject = "", key = "" } = all[0] ?? {};
    const open = all
      .filter((change) => !all.some((other) => other !== change && replaces(other, change)))
      .sort((a, b) => b.at - a.at || compareText(a.author, b.author));
    if (isSubjectName(subject)) histories.set(id, { subject, key, all, open });
  }
  return histories;
});

function replaces(later: Change, { author, seen }: Change): boolean {
  return (later.seen[author] ?? 0) >= (seen[author] ?? 0);
}

/** Returns the number of each node's changes that any of `changes` has seen. */
export function mergeSeen(changes: readonly Change[]): Map<string, number> {
  const merged = new Map<string, number>();
  for (const [node, count] of changes.flatMap(({ seen }) => Object.entries(seen)))
    merged.set(node, Math.max(count, merged.get(node) ?? 0));
  return merged;
}

/**
 * Returns the value of the latest open change, at a position that no open change exceeds. The position rises with every
 * further change that a node learns of, so it also exceeds what any node has derived from fewer changes.
 */
export function deriveOutcome(open: readonly Change[]): Stored {
  const rank = open.map((change) => change.rank).reduce((a, b) => (compareRanks(a, b) < 0 ? b : a), []);
  const lead = open.length < 2 ? 0 : [...mergeSeen(open).values()].reduce((sum, count) => sum + count, 0);
  return { rank, version: Math.max(0, ...open.map(({ version }) => version)) + lead, value: open[0]?.value };
}

/** Returns true if the change is not in effect, although no later change knew of it. */
export function isDiscarded(definition: DefinitionReader, change: Change): boolean {
  const history = listHistories(definition).get(identifyObject(change.subject, change.key));
  if (history === undefined || history.open.some((other) => replaces(other, change) && !replaces(change, other)))
    return false;
  return !Bun.deepEquals(SUBJECTS[history.subject].read(definition, change.key).value, change.value);
}

export function listConflicts(definition: DefinitionReader): Conflict[] {
  return [...listHistories(definition).values()].flatMap(({ subject, key, open }) => {
    if (open.length < 2) return [];
    const { read, format } = SUBJECTS[subject];
    const { value: current, version } = read(definition, key);
    // A write without a change record, such as a restored or imported one, has replaced the object since.
    if (version > deriveOutcome(open).version) return [];
    const discarded = open.flatMap(({ author, at, value }) =>
      Bun.deepEquals(value, current) ? [] : { node: author, at, value: format(value) },
    );
    return discarded.length === 0 ? [] : { subject, key, value: format(current), discarded };
  });
}
