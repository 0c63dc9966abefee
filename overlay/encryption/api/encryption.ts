import * as v from "valibot";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { Receipt } from "../../../cluster/definition/changes/operator-change.ts";
import { strictObject } from "../../../lib/formats/schema.ts";
import type { EncryptionStatus, SettledPeers } from "../status.ts";

export const modeRequest = strictObject({
  mode: v.picklist(["off", "preferred", "required"]),
  port: v.optional(v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(65_535))),
  force: v.optional(v.boolean()),
});
export type ModeRequest = v.InferOutput<typeof modeRequest>;

export const keyRotationRequest = strictObject({
  node: v.pipe(v.string(), v.nonEmpty(), v.maxLength(256)),
  force: v.optional(v.boolean(), false),
});
export type KeyRotationRequest = v.InferOutput<typeof keyRotationRequest>;

export interface KeyRotation {
  readonly node: string;
  readonly publicKey: string;
  /** Names of the peers that have not completed a handshake with the new key yet. */
  readonly pendingOn: readonly string[];
}

export interface EncryptionState {
  /** Returns undefined while encryption is off and nothing of it remains on this node. */
  status(): EncryptionStatus | undefined;
  /** Like `status`, but omits the peers whose state is too recent to be a problem. */
  observe(): (EncryptionStatus & SettledPeers) | undefined;
  /** Like `status`, but also describes a cluster whose encryption is off. Rejects if the node cannot take part. */
  describe(): Promise<EncryptionStatus>;
  setMode(request: ModeRequest): Promise<EncryptionStatus & { readonly receipt: Receipt }>;
  rotate(request: KeyRotationRequest): Promise<KeyRotation>;
}

export const ENCRYPTION_STATE = new StateSlot<EncryptionState>("encryption");
