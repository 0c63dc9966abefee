import * as v from "valibot";
import type { RecordKind } from "../record.ts";

/** From the weakest to the strongest. */
export const ENCRYPTION_MODES = ["off", "preferred", "required"] as const;
export type EncryptionMode = (typeof ENCRYPTION_MODES)[number];

export const DEFAULT_ENCRYPTION_PORT = 64_001;
/** The key of the only record of this kind. */
export const ENCRYPTION_KEY = "tunnel";

export const encryptionSchema = v.object({
  mode: v.picklist(ENCRYPTION_MODES),
  /** WireGuard's UDP port on all nodes. */
  port: v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(65_535)),
});
export type EncryptionSetting = v.InferOutput<typeof encryptionSchema>;

export const ENCRYPTION_OFF: EncryptionSetting = { mode: "off", port: DEFAULT_ENCRYPTION_PORT };

/** The cluster-wide encryption mode. It is not a setting, because a change must pass checks and stages. */
export const encryptionKind: RecordKind<EncryptionSetting> = { name: "encryption", schema: encryptionSchema };
