/** The changes to one table between consecutive snapshots. */
export interface Changes<T> {
  readonly added: readonly Entry<T>[];
  readonly changed: readonly Replacement<T>[];
  /** Removed entries with their last values. */
  readonly removed: readonly Entry<T>[];
}

export interface Entry<T> {
  readonly key: string;
  readonly value: T;
}

export interface Replacement<T> {
  readonly key: string;
  readonly before: T;
  readonly after: T;
}

export const NO_CHANGES: Changes<never> = { added: [], changed: [], removed: [] };

export function hasNoChanges({ added, changed, removed }: Changes<unknown>): boolean {
  return added.length + changed.length + removed.length === 0;
}
