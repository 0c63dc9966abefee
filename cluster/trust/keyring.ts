import * as v from "valibot";
import { type ClusterKey, deriveClusterKey, isGuessable, type KeyRing } from "../../gossip/key.ts";
import type { Services } from "../../lib/services.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { isLiteralSecret } from "./literal-secrets.ts";
import { NO_ROTATION, type Rotation, rotationSchema, secretSchema, union } from "./rotation.ts";

const stateSchema = v.object({
  version: v.literal(1),
  rotation: rotationSchema,
  /** The secret of the latest rotation. */
  newest: secretSchema,
  /** The secret that encrypts outgoing gossip. */
  primary: secretSchema,
  /** Earlier secrets, which are accepted until the rotation completes. */
  previous: v.array(secretSchema),
});
type KeyringState = v.InferOutput<typeof stateSchema>;

/** The operator's secret files, with their content in base64. */
export interface SecretFiles {
  read(): { readonly primary: string; readonly secondary?: string | undefined };
  writePrimary(secret: string): Promise<void>;
}

export interface KeyringOptions extends Pick<Services, "files" | "log"> {
  readonly stateDir: string;
  readonly secretFiles: SecretFiles;
  /** The `cluster_identity` setting. */
  readonly clusterIdentity: string;
}

/**
 * This node's cluster secrets. Each change is durable before it takes effect. Callers must not overlap changes.
 *
 * If the secret file contains an unknown secret, an operator has changed the file, and that secret replaces the stored
 * secrets. A retired secret in the file is ignored, so that configuration management cannot undo a rotation on one
 * node.
 */
export class Keyring {
  readonly #options: KeyringOptions;
  readonly #file: StateFile<KeyringState>;
  /** Caches derived keys, because stretching a passphrase is slow. */
  readonly #derived = new Map<string, ClusterKey>();
  #state: KeyringState;
  #secondary: string | undefined;

  /** Throws a NetError if a secret file is unusable. */
  constructor(options: KeyringOptions) {
    this.#options = options;
    const path = `${options.stateDir}/keyring.json`;
    this.#file = new StateFile(options.files, path, { schema: stateSchema, layout: "line" });
    // If the keyring is damaged, the node starts with the secret file and fetches the latest rotation from a peer.
    const saved = this.#file.readOr((problem) => void options.log.error("damaged keyring ignored", { path, problem }));
    this.#state = this.#applySecretFiles(saved);
  }

  get rotation(): Rotation {
    return this.#state.rotation;
  }

  get newest(): string {
    return this.#state.newest;
  }

  get primary(): string {
    return this.#state.primary;
  }

  get isRotating(): boolean {
    return this.#state.previous.length > 0;
  }

  keys(): KeyRing {
    const others = this.#accepted().filter((secret) => secret !== this.primary);
    return { primary: this.#derive(this.primary), others: others.map((secret) => this.#derive(secret)) };
  }

  /** Returns the fingerprints of all accepted secrets, newest first. */
  fingerprints(): string[] {
    return this.#accepted().map((secret) => this.fingerprint(secret));
  }

  fingerprint(secret: string): string {
    return this.#derive(secret).fingerprint.toHex();
  }

  /** Returns the fingerprints of the retired secrets that predate the last manual change of the secret. */
  withdrawn(): string[] {
    const { id, retired, withdrawn = [] } = this.rotation;
    // A rotation's ID is the fingerprint of its secret, so any other secret comes from an operator.
    return id === this.fingerprint(this.newest) ? withdrawn : retired;
  }

  /** Returns true if a secret is accepted, or if only automatic rotations separate it from the current secret. */
  descendsFrom(fingerprint: string): boolean {
    if (this.fingerprints().includes(fingerprint)) return true;
    return this.rotation.retired.includes(fingerprint) && !this.withdrawn().includes(fingerprint);
  }

  /** Rereads the secret files. Throws a NetError and keeps the current secrets if a file is unusable. */
  reload(): void {
    this.#state = this.#applySecretFiles(this.#state);
  }

  /** Starts to accept a new secret. */
  install(rotation: Rotation, secret: string): Promise<void> {
    // A node that has just joined already has the secret and lacks only the rotation's metadata.
    const previous = secret === this.newest ? this.#state.previous : this.#accepted().filter((old) => old !== secret);
    const replaced = previous.map((old) => this.fingerprint(old));
    const current = this.fingerprint(secret);
    const retired = union(rotation.retired, this.rotation.retired, replaced).filter((old) => old !== current);
    return this.#save({ ...this.#state, rotation: { ...rotation, retired }, newest: secret, previous });
  }

  /** Starts to encrypt with the newest secret. */
  activate(): Promise<void> {
    return this.#save({ ...this.#state, primary: this.newest });
  }

  /** Stops accepting earlier secrets. */
  async retire(): Promise<void> {
    await this.#save({ ...this.#state, previous: [] });
    this.#derived.clear();
  }

  /**
   * If the secret file contains a retired secret, writes the current secret to the file. Backups and provisioning
   * tools read that file.
   */
  async updateSecretFile(): Promise<void> {
    if (this.rotation.retired.length === 0) return;
    const { secretFiles, log } = this.#options;
    const stored = secretFiles.read().primary;
    if (stored === this.primary || !this.#isRetired(stored, this.rotation)) return;
    await secretFiles.writePrimary(this.primary);
    log.info("secret file updated", { retired: this.fingerprint(stored), current: this.fingerprint(this.primary) });
  }

  #accepted(): string[] {
    const secondary = this.#secondary;
    const extra = secondary === undefined || this.#isRetired(secondary, this.rotation) ? [] : [secondary];
    return union([this.newest, this.primary], this.#state.previous, extra);
  }

  #applySecretFiles(state: KeyringState | undefined): KeyringState {
    const { primary, secondary } = this.#options.secretFiles.read();
    const rotation = state?.rotation ?? NO_ROTATION;
    const isKnown = this.#isRetired(primary, rotation) || primary === state?.newest;
    if (secondary !== undefined && this.#isRetired(secondary, rotation)) {
      this.#options.log.warn("retired secret ignored", { remedy: "delete the file named by old_cluster_secret_file" });
    }
    if (!isKnown && isGuessable(Uint8Array.fromBase64(primary))) {
      this.#options.log.warn("cluster secret is short", { remedy: "replace the secret: dcos-net secret rotate" });
    }
    this.#secondary = secondary;
    return state !== undefined && isKnown ? state : { version: 1, rotation, newest: primary, primary, previous: [] };
  }

  #isRetired(secret: string, { retired }: Rotation): boolean {
    return retired.includes(this.fingerprint(secret));
  }

  #derive(secret: string): ClusterKey {
    const identity = this.#options.clusterIdentity || undefined;
    return this.#derived.getOrInsertComputed(secret, () => {
      const bytes = Uint8Array.fromBase64(secret);
      return deriveClusterKey(bytes, identity, isLiteralSecret(this.#options.files, this.#options.stateDir, bytes));
    });
  }

  async #save(state: KeyringState): Promise<void> {
    await this.#file.writeDurably(state);
    this.#state = state;
  }
}
