import { NetError } from "../lib/error.ts";
import { openWith, sealWith, TAG_BYTES } from "./cipher.ts";
import { derive, FINGERPRINT_BYTES, findKey, type KeyRing } from "./key.ts";
import { MAGIC } from "./seal.ts";
import { WIRE } from "./settings.ts";

// Each side first sends "DN", the format, the cluster key fingerprint and a 16-byte nonce. Each subsequent frame is a
// four-byte length followed by ciphertext. The key for each direction depends on both nonces, so frames from another
// connection cannot be replayed.

export const STREAM_NONCE_BYTES = 16;
const HELLO_BYTES = MAGIC.length + FINGERPRINT_BYTES + STREAM_NONCE_BYTES;
const LENGTH_BYTES = 4;

export type Role = "initiator" | "acceptor";

/** Encryption and framing for one connection. After an authentication error, the connection must be closed. */
export class StreamSeal {
  readonly #role: Role;
  readonly #ring: KeyRing;
  readonly #nonce: Uint8Array;
  #buffer: Uint8Array = new Uint8Array(0);
  #sendKey: Uint8Array | undefined;
  #receiveKey: Uint8Array | undefined;
  #sent = 0;
  #received = 0;

  /** `nonce` must be a new random value for each connection. */
  constructor(role: Role, ring: KeyRing, nonce: Uint8Array) {
    this.#role = role;
    this.#ring = ring;
    this.#nonce = nonce;
  }

  /** True once the peer's handshake has arrived and frames can be encrypted. */
  get isOpen(): boolean {
    return this.#sendKey !== undefined;
  }

  /** Returns this side's handshake. */
  hello(): Uint8Array {
    return Buffer.concat([MAGIC, this.#ring.primary.fingerprint, this.#nonce]);
  }

  /**
   * Consumes received bytes and returns the plaintext of any complete frames. Throws a NetError: `permission` for an
   * unknown key, `unsupported` for an unknown format, or `invalid` if authentication fails.
   */
  receive(chunk: Uint8Array): Uint8Array[] {
    this.#buffer = this.#buffer.length === 0 ? chunk : Buffer.concat([this.#buffer, chunk]);
    if (this.#receiveKey === undefined && !this.#readHello()) return [];
    const contents: Uint8Array[] = [];
    for (let content = this.#readFrame(); content !== undefined; content = this.#readFrame()) contents.push(content);
    // Copy the remainder, so that it neither retains nor aliases the caller's chunk.
    this.#buffer = new Uint8Array(this.#buffer);
    return contents;
  }

  seal(content: Uint8Array): Uint8Array {
    if (this.#sendKey === undefined) throw new Error("the stream handshake is not complete");
    const head = new Uint8Array(LENGTH_BYTES);
    new DataView(head.buffer).setUint32(0, content.length + TAG_BYTES);
    return Buffer.concat([head, sealWith(this.#sendKey, this.#sent++, head, content)]);
  }

  #readHello(): boolean {
    const bytes = this.#buffer;
    const hasMagic = bytes.subarray(0, 2).every((byte, index) => byte === MAGIC[index]);
    if (!hasMagic) throw streamError("invalid", "not a dcos-net stream");
    if (bytes.length > 2 && bytes[2] !== MAGIC[2]) throw streamError("unsupported", `unsupported format ${bytes[2]}`);
    if (bytes.length < HELLO_BYTES) return false;
    const fingerprint = bytes.subarray(MAGIC.length, MAGIC.length + FINGERPRINT_BYTES);
    const key = findKey(this.#ring, fingerprint);
    if (key === undefined) throw streamError("permission", `the stream uses unknown key ${fingerprint.toHex()}`);
    const peerNonce = bytes.subarray(MAGIC.length + FINGERPRINT_BYTES, HELLO_BYTES);
    const salt = Buffer.concat(this.#role === "initiator" ? [this.#nonce, peerNonce] : [peerNonce, this.#nonce]);
    const other = this.#role === "initiator" ? "acceptor" : "initiator";
    // Protocol input: changing these labels or the role names breaks compatibility with other nodes.
    this.#sendKey = derive(this.#ring.primary.material, salt, `stream from ${this.#role}`);
    this.#receiveKey = derive(key.material, salt, `stream from ${other}`);
    this.#buffer = bytes.subarray(HELLO_BYTES);
    return true;
  }

  #readFrame(): Uint8Array | undefined {
    const bytes = this.#buffer;
    if (this.#receiveKey === undefined || bytes.length < LENGTH_BYTES) return undefined;
    const length = new DataView(bytes.buffer, bytes.byteOffset).getUint32(0);
    if (length > WIRE.frame || length < TAG_BYTES)
      throw streamError("invalid", `invalid frame size of ${length} bytes`);
    const end = LENGTH_BYTES + length;
    if (bytes.length < end) return undefined;
    const content = openWith(
      this.#receiveKey,
      this.#received++,
      bytes.subarray(0, LENGTH_BYTES),
      bytes.subarray(LENGTH_BYTES, end),
    );
    if (content === undefined) throw streamError("invalid", "a frame failed authentication");
    this.#buffer = bytes.subarray(end);
    return content;
  }
}

function streamError(code: "invalid" | "permission" | "unsupported", reason: string): NetError {
  return new NetError(code, { tried: "read a gossip stream", reason });
}
