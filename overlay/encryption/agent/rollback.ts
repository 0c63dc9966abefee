import type { RollbackContext, RollbackEffect } from "../../../agent/rollback/effects.ts";
import { ENCRYPTION_KEY, encryptionKind } from "../../../cluster/definition/kinds/encryption.ts";
import { readSavedEncryption } from "../../../cluster/encryption/saved-mode.ts";
import { WIREGUARD_DEVICE } from "../model.ts";

export function listRollbackEffects({ config, files, kernel, definition }: RollbackContext): RollbackEffect[] {
  const { mode = "off" } =
    definition.get(encryptionKind, ENCRYPTION_KEY) ?? readSavedEncryption(files, config.state_dir) ?? {};
  if (mode === "off") return [];
  const remedy = "run `dcos-net encryption set off` first";
  const loss = "encryption: this node's traffic becomes plaintext";
  const pause = `it pauses for several seconds if an agent is stopped or runs 0.3.0; to avoid that, ${remedy}`;
  return mode === "required"
    ? [{ loss, blocker: `encryption is required, so the other nodes would reject this node's traffic; ${remedy}` }]
    : [{ loss: `${loss}, and ${pause}`, isDrained: () => kernel.link(WIREGUARD_DEVICE) === undefined }];
}
