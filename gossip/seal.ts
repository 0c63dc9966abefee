import { openWith, sealWith, TAG_BYTES } from "./cipher.ts";
import { derive, FINGERPRINT_BYTES, findKey, type KeyRing } from "./key.ts";
import { ReplayWindow } from "./replay.ts";

// Datagram layout: "DN", format, cluster key fingerprint, session ID, counter, ciphertext. Each node derives a key from
// a random session ID at startup, so two nodes never use the same counter with the same key.

/** Prefix of every gossip datagram and stream: "DN" and the encryption format. */
export const MAGIC = Uint8Array.of(0x44, 0x4e, 1);
export const SESSION_BYTES = 16;
const COUNTER_BYTES = 6;
const SESSION_AT = MAGIC.length + FINGERPRINT_BYTES;
const COUNTER_AT = SESSION_AT + SESSION_BYTES;
const HEAD_BYTES = COUNTER_AT + COUNTER_BYTES;
// Protocol input: changing this label changes the key and breaks compatibility with other nodes.
const PURPOSE = "datagrams of a session";

/** Encryption overhead per datagram. */
export const SEAL_BYTES = HEAD_BYTES + TAG_BYTES;

/** Size of the session cache. The least recently used session is evicted first. */
const MAX_SESSIONS = 40_000;

/**
 * The result of decrypting a datagram. `foreign`: unknown key fingerprint. `format`: unsupported encryption format.
 * `forged`: authentication failed. `noise`: not a gossip datagram.
 */
export type OpenedDatagram =
  | { readonly kind: "content"; readonly content: Uint8Array }
  | { readonly kind: "foreign"; readonly fingerprint: string }
  | { readonly kind: "format"; readonly format: number }
  | { readonly kind: "forged" | "replayed" | "noise" };

/** Encrypts outgoing datagrams. */
export class DatagramSealer {
  readonly #session: Uint8Array;
  #head = new Uint8Array(0);
  #key = new Uint8Array(0);
  #counter = 0;

  /** `session` must be a new random value on each start. */
  constructor(ring: KeyRing, session: Uint8Array) {
    this.#session = session;
    this.use(ring);
  }

  /** Switches to a new key ring without resetting the counter. */
  use({ primary }: KeyRing): void {
    const head = new Uint8Array(HEAD_BYTES);
    head.set(MAGIC);
    head.set(primary.fingerprint, MAGIC.length);
    head.set(this.#session, SESSION_AT);
    this.#head = head;
    this.#key = new Uint8Array(derive(primary.material, this.#session, PURPOSE));
  }

  seal(content: Uint8Array): Uint8Array {
    const counter = this.#counter++;
    const head = this.#head.slice();
    const view = new DataView(head.buffer);
    view.setUint16(COUNTER_AT, Math.floor(counter / 0x1_0000_0000));
    view.setUint32(COUNTER_AT + 2, counter >>> 0);
    return Buffer.concat([head, sealWith(this.#key, counter, head, content)]);
  }
}

interface Session {
  readonly key: Uint8Array;
  readonly window: ReplayWindow;
}

/** Decrypts incoming datagrams and rejects replays. */
export class DatagramOpener {
  #ring: KeyRing;
  readonly #sessions = new Map<string, Session>();

  constructor(ring: KeyRing) {
    this.#ring = ring;
  }

  /** Switches to a new key ring. */
  use(ring: KeyRing): void {
    this.#ring = ring;
  }

  open(bytes: Uint8Array): OpenedDatagram {
    if (bytes.length < SEAL_BYTES || bytes[0] !== MAGIC[0] || bytes[1] !== MAGIC[1]) return { kind: "noise" };
    if (bytes[2] !== MAGIC[2]) return { kind: "format", format: bytes[2] ?? 0 };
    const head = bytes.subarray(0, HEAD_BYTES);
    const fingerprint = head.subarray(MAGIC.length, SESSION_AT);
    const clusterKey = findKey(this.#ring, fingerprint);
    if (clusterKey === undefined) return { kind: "foreign", fingerprint: fingerprint.toHex() };
    const id = head.subarray(MAGIC.length, COUNTER_AT).toHex();
    const known = this.#sessions.get(id);
    const key = known?.key ?? derive(clusterKey.material, head.subarray(SESSION_AT, COUNTER_AT), PURPOSE);
    const view = new DataView(bytes.buffer, bytes.byteOffset + COUNTER_AT, COUNTER_BYTES);
    const counter = view.getUint16(0) * 0x1_0000_0000 + view.getUint32(2);
    const content = openWith(key, counter, head, bytes.subarray(HEAD_BYTES));
    if (content === undefined) return { kind: "forged" };
    // Only authenticated datagrams may allocate a session or advance the replay window.
    const session = known ?? { key, window: new ReplayWindow() };
    this.#cacheSession(id, session);
    return session.window.accept(counter) ? { kind: "content", content } : { kind: "replayed" };
  }

  #cacheSession(id: string, session: Session): void {
    this.#sessions.delete(id);
    this.#sessions.set(id, session);
    if (this.#sessions.size <= MAX_SESSIONS) return;
    const oldest = this.#sessions.keys().next().value;
    if (oldest !== undefined) this.#sessions.delete(oldest);
  }
}
