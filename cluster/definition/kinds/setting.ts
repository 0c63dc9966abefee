import * as v from "valibot";
import type { RecordKind } from "../record.ts";
import type { DefinitionReader } from "../record-set.ts";

export interface SettingRecord {
  readonly value: string | number;
  /** Set if the leader recorded the value that was already in effect: the Unix time in milliseconds when it did so. */
  readonly seededAt?: number;
}

/** Cluster-wide settings by key. */
export const settingKind: RecordKind<SettingRecord> = {
  name: "setting",
  schema: v.object({
    value: v.union([v.pipe(v.string(), v.maxLength(4000)), v.pipe(v.number(), v.safeInteger())]),
    seededAt: v.exactOptional(v.pipe(v.number(), v.safeInteger(), v.minValue(0))),
  }),
  // A master that lost its state can seed its defaults before it finds the cluster, so the oldest seed wins.
  rank: ({ seededAt }) => (seededAt === undefined ? [1] : [0, 0 - seededAt]),
};

export function listClusterValues(definition: DefinitionReader): Map<string, string | number> {
  return new Map([...definition.list(settingKind)].map(([key, { value }]) => [key, value]));
}
