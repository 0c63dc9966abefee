import type { DefinitionReport } from "../../cluster/definition/definition.ts";
import type { DefinitionRecord } from "../../cluster/definition/record.ts";
import { ExtensionPoint } from "../extension-point.ts";
import { StateSlot } from "../http/state-slot.ts";

export interface BackupOperations {
  /** Returns the content of a backup file. */
  readonly backUp: (hasWriteAccess: boolean) => Promise<object>;
  /** Restores the backup that the CLI has staged under this ID, and returns a summary. */
  readonly restore: (id: string) => Promise<object>;
}

/** A check rejects if the cluster must not receive these records from a backup. */
export const RESTORE_CHECKS = new ExtensionPoint<
  (state: object, records: readonly DefinitionRecord[]) => Promise<void>
>();

/** An entry of `GET /v1/conflicts`. A value is JSON text, or null if the object was removed. */
export interface ConflictEntry {
  readonly type: string;
  readonly name: string;
  /** The value in effect. */
  readonly value: string | null;
  /** `node` is a node's name, and `at` is the time of its clock in RFC 3339. */
  readonly discarded: readonly { readonly node: string; readonly at: string; readonly value: string | null }[];
}

export interface ConflictOperations {
  readonly list: () => ConflictEntry[];
  /** Validates and applies the body of `POST /v1/conflicts`. Rejects with a NetError. */
  readonly accept: (body: unknown) => Promise<object>;
}

export const CONFLICTS_STATE = new StateSlot<ConflictOperations>("definition");
export const DEFINITION_STATE = new StateSlot<DefinitionReport>("definition");
export const BACKUP_STATE = new StateSlot<BackupOperations>("definition");
