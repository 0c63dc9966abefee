import * as v from "valibot";
import type { RecordKind } from "../record.ts";
import type { DefinitionReader } from "../record-set.ts";

export interface SettingRecord {
  readonly value: string | number;
  /**
   * Set if the leader seeded the record, which means that it stored the value that was already in effect. Holds the
   * time of seeding, as Unix time in milliseconds.
   */
  readonly seededAt?: number;
}

/** Cluster-wide settings by key. */
export const settingKind: RecordKind<SettingRecord> = {
  name: "setting",
  schema: v.object({
    value: v.union([v.pipe(v.string(), v.maxLength(4000)), v.pipe(v.number(), v.safeInteger())]),
    seededAt: v.exactOptional(v.pipe(v.number(), v.safeInteger(), v.minValue(0))),
  }),
  // The oldest seeded value wins, because a master that lost its state can seed its defaults before it finds the
  // cluster.
  rank: ({ seededAt }) => (seededAt === undefined ? [1] : [0, 0 - seededAt]),
};

export function listClusterValues(definition: DefinitionReader): Map<string, string | number> {
  return new Map([...definition.list(settingKind)].map(([key, { value }]) => [key, value]));
}
