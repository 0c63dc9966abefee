import * as v from "valibot";
import type { Receipt } from "../../cluster/definition/changes/operator-change.ts";
import { strictObject } from "../../lib/formats/schema.ts";
import type { SettingsObservation } from "../health/rules/settings.ts";
import { StateSlot } from "./state-slot.ts";

const key = v.pipe(v.string(), v.maxLength(100));
const dryRun = v.optional(v.boolean(), false);
const force = v.optional(v.boolean(), false);

/** The body of `POST /v1/settings`. */
export const settingRequest = v.variant("action", [
  strictObject({ action: v.literal("set"), key, value: v.union([v.string(), v.number()]), dryRun, force }),
  strictObject({ action: v.literal("unset"), key, dryRun, force }),
]);
export type SettingRequest = v.InferOutput<typeof settingRequest>;

export interface SettingChange {
  readonly key: string;
  readonly before: string | number;
  readonly value: string | number;
  readonly dryRun: boolean;
  /** Names of the nodes that keep the value from their own configuration. */
  readonly overriddenOn: readonly string[];
  /** Names of the nodes that apply the value only after a restart. */
  readonly restartOn: readonly string[];
  /** Names of the nodes that did not respond. They receive the value when they reconnect. */
  readonly pendingOn: readonly string[];
  /** Absent after a dry run. */
  readonly receipt?: Receipt;
}

export interface SettingsState {
  observe(): SettingsObservation;
  change(request: SettingRequest): Promise<SettingChange>;
}

export const SHARED_SETTINGS_STATE = new StateSlot<SettingsState>("settings");
