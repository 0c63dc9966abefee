import type { Files } from "../../lib/storage/files.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import { ENCRYPTION_KEY, ENCRYPTION_OFF, encryptionKind } from "../definition/kinds/encryption.ts";
import { anonymousRecord } from "../definition/record.ts";
import { savedEncryptionPath } from "./saved-mode.ts";

interface Context {
  readonly definition: ClusterDefinition;
  readonly files: Files;
  readonly config: { readonly state_dir: string };
}

/**
 * Records the mode of a cluster for which no command has chosen one. A new cluster requires encryption, and an existing
 * one stays as it is. The mode is durable before the leader allocates the first subnet.
 */
export async function recordFirstMode({ definition, files, config }: Context, isNewCluster: boolean): Promise<void> {
  if (definition.record(encryptionKind, ENCRYPTION_KEY) !== undefined) return;
  if (files.stat(savedEncryptionPath(config.state_dir)) !== undefined) return;
  const record = anonymousRecord(encryptionKind, ENCRYPTION_KEY, ENCRYPTION_OFF);
  // A master that has lost its state can start a cluster before it finds its own, whose mode must then win.
  definition.merge([isNewCluster ? { ...record, rank: [-1], value: { ...ENCRYPTION_OFF, mode: "required" } } : record]);
  if (isNewCluster) await definition.flush();
}
