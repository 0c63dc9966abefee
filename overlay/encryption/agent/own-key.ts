import {
  loadTunnelKey,
  replaceTunnelKey,
  signTunnelKey,
  type TunnelKey,
  type TunnelKeyStore,
} from "../../../cluster/encryption/tunnel-key.ts";
import type { IdentityKey } from "../../../cluster/trust/identity-key.ts";
import { messageOf } from "../../../lib/error.ts";
import type { EncryptionProblem } from "../model.ts";
import type { EncryptionContext } from "./context.ts";

/** This node's tunnel key. Changes to the key file run one at a time. */
export class OwnKey {
  privateKey: Uint8Array | undefined;
  signed: { readonly publicKey: string; readonly signature: string } | undefined;
  problem: EncryptionProblem | undefined;
  isStopped = false;
  readonly #context: EncryptionContext;
  readonly #store: TunnelKeyStore;
  readonly #identity: IdentityKey;
  readonly #onChange: () => void;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(context: EncryptionContext, identity: IdentityKey, onChange: () => void) {
    const { files, config, source, log } = context;
    this.#context = context;
    this.#store = { files, stateDir: config.state_dir, node: source.self.id, log };
    this.#identity = identity;
    this.#onChange = onChange;
  }

  get hasTriedLoading(): boolean {
    return this.signed !== undefined || this.problem !== undefined;
  }

  /** Resolves after the first attempt. A failed attempt is retried in the background. */
  load(): Promise<void> {
    return this.#context.retries.attempt("load the tunnel key", () =>
      this.#enqueue(async () => {
        try {
          if (this.signed === undefined) this.#use(await loadTunnelKey(this.#store));
        } catch (error) {
          this.problem = { cause: messageOf(error), remedy: "free disk space or make the state directory writable" };
          this.#onChange();
          throw error;
        }
      }),
    );
  }

  /** Returns the new public key. If the key cannot be stored, the previous key stays in use. */
  replace(): Promise<string> {
    return this.#enqueue(async () => {
      const key = await replaceTunnelKey(this.#store);
      this.#use(key);
      return key.publicKey;
    });
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.#queue;
  }

  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(work);
    this.#queue = result.catch(() => {});
    return result;
  }

  #use({ privateKey, publicKey }: TunnelKey): void {
    this.privateKey = privateKey;
    this.signed = { publicKey, signature: signTunnelKey(this.#identity, this.#store.node, publicKey) };
    this.problem = undefined;
    this.#onChange();
  }
}
