import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { type EncryptionSetting, encryptionSchema } from "../definition/kinds/encryption.ts";

// A node keeps a copy of the mode outside the cluster definition. `init` and `join` write the copy before the agent
// first starts, and the copy keeps the node encrypted if its definition file is lost.

const FORMAT = { schema: encryptionSchema, maxBytes: 4096 };

export function savedEncryptionPath(stateDir: string): string {
  return `${stateDir}/encryption.json`;
}

/** Returns undefined if no mode is saved. Throws a NetError if the file is damaged. */
export function readSavedEncryption(files: Files, stateDir: string): EncryptionSetting | undefined {
  const file = new StateFile(files, savedEncryptionPath(stateDir), FORMAT);
  return file.read("connect the node to its cluster, or set the mode again with `dcos-net encryption set`");
}

export function formatSavedEncryption({ mode, port }: EncryptionSetting): string {
  return `${JSON.stringify({ mode, port })}\n`;
}

export function saveEncryption(files: Files, stateDir: string, setting: EncryptionSetting): Promise<void> {
  return replaceDurably(files, savedEncryptionPath(stateDir), formatSavedEncryption(setting));
}
