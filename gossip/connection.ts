import type { Role, StreamSeal } from "./stream-seal.ts";

/** The socket operations that a connection uses. `write` returns the bytes written, or a negative number if closed. */
export interface Wire {
  write(bytes: Uint8Array): number;
  end(): void;
}

/** Send buffer limit in bytes. If a slow receiver lets the buffer grow beyond this limit, the connection is closed. */
const MAX_SEND_BUFFER_BYTES = 8 * 1024 * 1024;

/** An encrypted TCP connection between two nodes, with a send buffer. */
export class Connection {
  readonly id: string;
  readonly role: Role;
  readonly #seal: StreamSeal;
  #wire: Wire | undefined;
  /** Plaintext frames queued until the handshake completes. */
  readonly #unsealed: Uint8Array[] = [];
  #sendBuffer: Uint8Array = new Uint8Array(0);
  #waitingBytes = 0;
  #sentHello = false;

  constructor(id: string, role: Role, seal: StreamSeal) {
    this.id = id;
    this.role = role;
    this.#seal = seal;
  }

  /** True if the handshake has completed and the kernel has accepted all frames. */
  get isFlushed(): boolean {
    return this.#seal.isOpen && this.#sendBuffer.length === 0;
  }

  /** Attaches the connected socket. The initiator starts the handshake. */
  open(wire: Wire): void {
    this.#wire = wire;
    if (this.role === "initiator") this.#sendHello();
  }

  /** Consumes received bytes and returns any complete frames. See {@link StreamSeal.receive} for errors. */
  receive(bytes: Uint8Array): Uint8Array[] {
    const contents = this.#seal.receive(bytes);
    if (this.#seal.isOpen && !this.#sentHello) this.#sendHello();
    if (this.#seal.isOpen) for (const content of this.#unsealed.splice(0)) this.#write(this.#seal.seal(content));
    return contents;
  }

  /** Sends a frame, or queues it until the handshake completes. */
  send(content: Uint8Array): void {
    if (this.#seal.isOpen) this.#write(this.#seal.seal(content));
    else this.#unsealed.push(content);
    this.#waitingBytes = this.#sendBuffer.length + this.#unsealed.reduce((sum, { length }) => sum + length, 0);
    if (this.#waitingBytes > MAX_SEND_BUFFER_BYTES) this.close();
  }

  /** Flushes the send buffer when the socket becomes writable. */
  drain(): void {
    const bytes = this.#sendBuffer;
    this.#sendBuffer = new Uint8Array(0);
    if (bytes.length > 0) this.#write(bytes);
  }

  close(): void {
    this.#wire?.end();
  }

  #sendHello(): void {
    this.#sentHello = true;
    this.#write(this.#seal.hello());
  }

  #write(bytes: Uint8Array): void {
    const all = this.#sendBuffer.length === 0 ? bytes : Buffer.concat([this.#sendBuffer, bytes]);
    const written = this.#sendBuffer.length === 0 ? Math.max(0, this.#wire?.write(all) ?? 0) : 0;
    this.#sendBuffer = written < all.length ? all.slice(written) : new Uint8Array(0);
  }
}
