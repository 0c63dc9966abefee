import type { NetError } from "../../lib/error.ts";
import type { Change } from "./registry.ts";
import type { StoredState } from "./stored.ts";

/** Provides persistent allocation storage and leader election. */
export interface LeaderStore {
  /**
   * Waits indefinitely to become the leader. Rejects with a NetError if the store is unusable. Aborting `signal`
   * withdraws the candidacy and rejects. `onWaiting` is called if the store is healthy and another process leads. The
   * new epoch exceeds `above()`, because a restored store may lag behind the cluster's epoch.
   */
  lead(signal: AbortSignal, onWaiting?: () => void, above?: () => number): Promise<Term>;
}

/** One leadership term. */
export interface Term {
  /** Higher than all earlier epochs. Once this term starts, earlier terms cannot write. */
  readonly epoch: number;
  /** The stored state, read after earlier terms lost their write access. */
  readonly stored: StoredState;
  /**
   * Stores changes durably. Calls must not overlap. Rejects with a NetError `conflict` if another leader has started,
   * or with another error if the store fails. After a failure, the changes may have been stored up to any point in the
   * list, so the caller must end the term and reload.
   */
  commit(changes: readonly Change[]): Promise<void>;
  /** Only an engine has a log of operators' changes. */
  readonly log?: TermLog | undefined;
  /** Resolves once this process knows that it no longer leads, with the reason. */
  readonly lost: Promise<NetError>;
  /** Resigns so that another candidate can take over without a timeout. Safe to call after the term is lost. */
  resign(): Promise<void>;
}

/** Sets an entry, or removes it if `data` is undefined. */
export interface EntryWrite {
  readonly name: string;
  readonly data: Uint8Array | undefined;
}

export interface TermLog {
  read(): Promise<ReadonlyMap<string, Uint8Array>>;
  /** Writes and fails like {@link Term.commit}. An empty list only checks that no other leader has started. */
  write(writes: readonly EntryWrite[]): Promise<void>;
}
