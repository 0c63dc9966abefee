import { createPublicKey, diffieHellman, generateKeyPairSync, type KeyObject } from "node:crypto";
import { openWith, sealWith } from "../../gossip/cipher.ts";
import { derive } from "../../gossip/key.ts";
import { NetError } from "../../lib/error.ts";

const NOTHING = new Uint8Array(0);

/** One side of a key agreement (X25519, RFC 7748) with keys that live as long as the connection: who finds a token
 *  later can't open what was recorded while it worked. */
export class KeyAgreement {
  readonly #privateKey: KeyObject;

  /** Pass a key only to check test vectors: reusing one repeats the GCM nonce. */
  constructor(privateKey: KeyObject = generateKeyPairSync("x25519").privateKey) {
    this.#privateKey = privateKey;
  }

  /** For the other side, base64url. */
  get publicKey(): string {
    return createPublicKey(this.#privateKey).export({ format: "jwk" }).x ?? "";
  }

  /** Seals the one text that this side sends. */
  seal(text: string, theirs: string): string {
    return sealWith(this.#keyWith(theirs, this.publicKey), 0, NOTHING, Buffer.from(text)).toBase64();
  }

  /** Opens what the other side has sealed. Throws a NetError `invalid` when it can't be opened. */
  open(sealed: string, theirs: string): string {
    const plain = openWith(this.#keyWith(theirs, theirs), 0, NOTHING, Buffer.from(sealed, "base64"));
    if (plain === undefined) throw new NetError("invalid", { tried: "open the answer", said: "it is forged" });
    return new TextDecoder().decode(plain);
  }

  /** `sender`: public key of the side that seals, so that each direction has a key of its own. */
  #keyWith(theirs: string, sender: string): Uint8Array {
    try {
      const publicKey = createPublicKey({ key: { kty: "OKP", crv: "X25519", x: theirs }, format: "jwk" });
      const secret = diffieHellman({ privateKey: this.#privateKey, publicKey });
      // Protocol input: changing this label changes the key and breaks compatibility with released versions.
      return derive(secret, Buffer.from([this.publicKey, theirs].sort().join(" ")), `join answer of ${sender}`);
    } catch (cause) {
      throw new NetError("invalid", { tried: "agree on a key", said: "the other side's isn't one", cause });
    }
  }
}
