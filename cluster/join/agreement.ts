import { createPublicKey, diffieHellman, generateKeyPairSync, type KeyObject } from "node:crypto";
import { openWith, sealWith } from "../../gossip/cipher.ts";
import { derive } from "../../gossip/key.ts";
import { NetError } from "../../lib/error.ts";

const EMPTY = new Uint8Array(0);

/**
 * One side of an X25519 key agreement (RFC 7748). Per-connection keys provide forward secrecy: a token that leaks later
 * cannot decrypt recorded traffic.
 */
export class KeyAgreement {
  readonly #privateKey: KeyObject;

  /** Pass a private key only to check test vectors. Reusing a private key would repeat the GCM nonce. */
  constructor(privateKey: KeyObject = generateKeyPairSync("x25519").privateKey) {
    this.#privateKey = privateKey;
  }

  /** The base64url public key to send to the peer. */
  get publicKey(): string {
    return createPublicKey(this.#privateKey).export({ format: "jwk" }).x ?? "";
  }

  /** Encrypts a message for the peer. Call at most once, because the nonce is fixed. */
  seal(text: string, peerKey: string): string {
    return sealWith(this.#deriveKey(peerKey, this.publicKey), 0, EMPTY, Buffer.from(text)).toBase64();
  }

  /** Decrypts the peer's message. Throws a NetError `invalid` if authentication fails. */
  open(sealed: string, peerKey: string): string {
    const plain = openWith(this.#deriveKey(peerKey, peerKey), 0, EMPTY, Buffer.from(sealed, "base64"));
    if (plain === undefined)
      throw new NetError("invalid", { tried: "decrypt the response", reason: "authentication failed" });
    return new TextDecoder().decode(plain);
  }

  /**
   * `sender` is the public key of the encrypting side. Including it in the derivation gives each direction a separate
   * key.
   */
  #deriveKey(peerKey: string, sender: string): Uint8Array {
    try {
      const publicKey = createPublicKey({ key: { kty: "OKP", crv: "X25519", x: peerKey }, format: "jwk" });
      const secret = diffieHellman({ privateKey: this.#privateKey, publicKey });
      // Protocol input: changing this label changes the key and breaks compatibility with other nodes.
      return derive(secret, Buffer.from([this.publicKey, peerKey].sort().join(" ")), `join answer of ${sender}`);
    } catch (cause) {
      throw new NetError("invalid", { tried: "agree on a key", reason: "the peer's public key is invalid", cause });
    }
  }
}
