import { createPublicKey, diffieHellman, generateKeyPairSync, type KeyObject } from "node:crypto";
import { openWith, sealWith } from "../../gossip/cipher.ts";
import { derive } from "../../gossip/key.ts";
import { NetError } from "../../lib/error.ts";

const NOTHING = new Uint8Array(0);

/**
 * One side of an X25519 key agreement (RFC 7748). Per-connection keys provide forward secrecy: a token that leaks later
 * cannot decrypt recorded traffic.
 */
export class KeyAgreement {
  readonly #privateKey: KeyObject;

  /** Pass a key only to check test vectors: reusing one repeats the GCM nonce. */
  constructor(privateKey: KeyObject = generateKeyPairSync("x25519").privateKey) {
    this.#privateKey = privateKey;
  }

  /** The base64url public key to send to the peer. */
  get publicKey(): string {
    return createPublicKey(this.#privateKey).export({ format: "jwk" }).x ?? "";
  }

  /** Encrypts a message for the peer. Call at most once, because the nonce is fixed. */
  seal(text: string, theirs: string): string {
    return sealWith(this.#keyWith(theirs, this.publicKey), 0, NOTHING, Buffer.from(text)).toBase64();
  }

  /** Decrypts the peer's message. Throws a NetError `invalid` if authentication fails. */
  open(sealed: string, theirs: string): string {
    const plain = openWith(this.#keyWith(theirs, theirs), 0, NOTHING, Buffer.from(sealed, "base64"));
    if (plain === undefined)
      throw new NetError("invalid", { tried: "decrypt the response", said: "authentication failed" });
    return new TextDecoder().decode(plain);
  }

  /** `sender` is the public key of the encrypting side, which gives each direction a separate key. */
  #keyWith(theirs: string, sender: string): Uint8Array {
    try {
      const publicKey = createPublicKey({ key: { kty: "OKP", crv: "X25519", x: theirs }, format: "jwk" });
      const secret = diffieHellman({ privateKey: this.#privateKey, publicKey });
      // Protocol input: changing this label changes the key and breaks compatibility with released versions.
      return derive(secret, Buffer.from([this.publicKey, theirs].sort().join(" ")), `join answer of ${sender}`);
    } catch (cause) {
      throw new NetError("invalid", { tried: "agree on a key", said: "the peer's public key is invalid", cause });
    }
  }
}
