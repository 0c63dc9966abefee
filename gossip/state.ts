import type { LogEntry } from "./log-entry.ts";
import type { MemberRecord } from "./member.ts";

/** State that persists across restarts. */
export interface NodeState {
  /** Unix time in milliseconds. Used to report the age of restored facts. */
  readonly savedAt: number;
  /** This node's highest generation so far. */
  readonly generation: number;
  /** Members that were present. A caller may add absent members before it restores the state. */
  readonly members: readonly MemberRecord[];
  readonly logs: readonly SavedLog[];
}

/** One owner's facts, excluding tombstones. */
export interface SavedLog {
  readonly owner: string;
  readonly generation: number;
  readonly version: number;
  /** Sorted by version. */
  readonly entries: readonly LogEntry[];
}
