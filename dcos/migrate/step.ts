import type { Config } from "../../agent/config/config.ts";
import type { Journal, JournalNotes } from "./journal.ts";
import type { MigrationHost, Survey } from "./survey.ts";

export type Report = (text: string) => void;

/** Undo uses no survey, because it must work without Mesos and with any version of the DC/OS files. */
export interface UndoContext {
  readonly host: Pick<MigrationHost, "files" | "kernel" | "units" | "configFile" | "plugins" | "features" | "schema">;
  /** The settings of the migrated host. */
  readonly config: Config;
  readonly journal: Journal;
}

export interface StepContext extends UndoContext {
  readonly host: MigrationHost;
  readonly found: Survey;
}

/**
 * A migration step. Both `apply` and `undo` must be safe to repeat after an interruption at any point.
 */
export interface Step {
  /** Stored in the journal, so it must never change. */
  readonly name: string;
  /** The message to print on completion. */
  readonly message: string;
  /** If omitted, all hosts need the step. */
  readonly isNeeded?: (found: Survey) => boolean;
  /** Returns true if a completed step must run again, because new work has appeared since. */
  readonly isOutdated?: (context: StepContext) => boolean;
  /** True if a running agent must restart to use the step's result. */
  readonly restartsAgent?: boolean;
  readonly apply: (context: StepContext, report: Report) => unknown;
  /** Returns false if the step has not changed the host, so that `undo` must not run. */
  readonly hasChanges?: (notes: JournalNotes) => boolean;
  /** Omitted if the step needs no rollback. */
  readonly undo?: (context: UndoContext, report: Report) => void | Promise<void>;
}
