import * as v from "valibot";
import type { RecordKind } from "../record.ts";

/**
 * An operator's choice of the allocation store and, for a file store, of the only master. Until the first appointment,
 * each node follows its `role` and `overlay_store` settings. Key: {@link APPOINTMENT_KEY}.
 */
export interface Appointment {
  /**
   * Every leader term under this appointment has an epoch above this value. The appointment with the highest epoch is
   * in effect.
   */
  readonly epoch: number;
  /** `file`, or an engine's URL with its password redacted. */
  readonly store: string;
  /** The only master of a file store, or the master that selected the engine. */
  readonly master: string;
  /**
   * The redacted `overlay_store` setting of `master` when the appointment was made. The master compares this value with
   * its current setting to detect a later edit.
   */
  readonly configuredStore: string;
}

export type Role = "master" | "agent";

export const APPOINTMENT_KEY = "appointment";

export const storeSchema = v.pipe(v.string(), v.maxLength(8192));

export const appointmentKind: RecordKind<Appointment> = {
  name: "leadership",
  schema: v.object({
    epoch: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
    store: storeSchema,
    master: v.string(),
    configuredStore: storeSchema,
  }),
  rank: ({ epoch }) => [epoch],
};

/** Overrides a node's `role` setting while the store is in an engine. Key: the node ID. */
export const roleKind: RecordKind<{ readonly role: Role }> = {
  name: "role",
  schema: v.object({ role: v.picklist(["master", "agent"]) }),
};
