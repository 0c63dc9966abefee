import { Duplex } from "node:stream";
import { connect, createSecureContext, type SecureContext, TLSSocket } from "node:tls";
import type { Wire } from "../../gossip/connection.ts";
import type { RpcHandler } from "../../gossip/transport.ts";
import { encodePublicKey, type IdentityKey } from "../trust/identity-key.ts";

// Protocol inputs. The ALPN name is part of the handshake transcript, so all session keys depend on it.
const PROTOCOL = "dcos-net-rpc/1";
const EXPORTER_LABEL = "EXPORTER-dcos-net-rpc-admission";
const LENGTH_BYTES = 4;
/** Limits the input that is buffered beyond the expected message. Fits a TLS handshake. */
const INPUT_ALLOWANCE_BYTES = 32 * 1024;

export type Side = "client" | "server";

export interface TlsSession {
  /** The peer's public key. The handshake proves that the peer has the matching private key. */
  readonly peerKey: string;
  /** A secret that is unique to this connection (RFC 8446, section 7.5). */
  readonly binding: Uint8Array;
}

export function createTlsContext({ pem }: IdentityKey): SecureContext {
  // Without `ca`, the runtime would load its root certificates, which pinned keys do not need.
  return createSecureContext({ key: pem, cert: pem, ca: pem, minVersion: "TLSv1.3" });
}

/**
 * Length-prefixed messages over mutual TLS 1.3. The caller must check {@link TlsSession.peerKey} and set a deadline.
 */
export class TlsChannel implements RpcHandler {
  readonly #wire: Wire;
  readonly #ciphertext: Duplex;
  readonly #socket: TLSSocket;
  #unsent: { bytes: Uint8Array; readonly done: () => void } | undefined;
  #chunks: Buffer[] = [];
  #buffered = 0;
  #inputBudget = INPUT_ALLOWANCE_BYTES;
  #isSecure = false;
  #failure: Error | undefined;
  #wake = () => {};

  constructor(side: Side, secureContext: SecureContext, wire: Wire) {
    this.#wire = wire;
    this.#ciphertext = new Duplex({
      read() {},
      write: (bytes: Uint8Array, _encoding, done) => {
        this.#unsent = { bytes, done };
        this.drain();
      },
    });
    // Certificates are self-signed, so the caller checks the peer's pinned key instead of a certificate chain.
    const options = { secureContext, ALPNProtocols: [PROTOCOL], rejectUnauthorized: false };
    this.#socket =
      side === "client"
        ? connect({ ...options, socket: this.#ciphertext })
        : new TLSSocket(this.#ciphertext, { ...options, isServer: true, requestCert: true });
    this.#socket.on("secure", () => {
      this.#isSecure = true;
      this.#wake();
    });
    this.#socket.on("data", (chunk: Buffer) => {
      this.#chunks.push(chunk);
      this.#buffered += chunk.length;
      this.#wake();
    });
    this.#socket.on("close", () => this.closed());
    for (const stream of [this.#socket, this.#ciphertext]) stream.on("error", (error: Error) => this.close(error));
  }

  async handshake(): Promise<TlsSession> {
    await this.#waitFor(() => this.#isSecure);
    const socket = this.#socket;
    if (socket.alpnProtocol !== PROTOCOL) throw new Error(`the peer does not support ${PROTOCOL}`);
    return {
      peerKey: encodePublicKey(socket.getPeerX509Certificate()?.publicKey),
      binding: socket.exportKeyingMaterial(32, EXPORTER_LABEL, Buffer.alloc(0)),
    };
  }

  send(message: string): void {
    if (this.#failure !== undefined) return;
    const frame = Buffer.alloc(LENGTH_BYTES + Buffer.byteLength(message));
    frame.writeUInt32BE(frame.write(message, LENGTH_BYTES));
    this.#socket.write(frame);
  }

  /** Reads the next message. Only one read may be pending. */
  async read(maxBytes: number): Promise<Uint8Array> {
    // Doubling the size allows for the overhead of TLS records.
    this.#inputBudget += 2 * maxBytes;
    const length = (await this.#take(LENGTH_BYTES)).readUInt32BE();
    if (length > maxBytes) throw new Error(`the message exceeds ${maxBytes} bytes`);
    return this.#take(length);
  }

  receive(bytes: Uint8Array): void {
    this.#inputBudget -= bytes.length;
    if (this.#inputBudget < 0) this.close(new Error("the peer sent unexpected data"));
    if (this.#failure === undefined && bytes.length > 0) this.#ciphertext.push(Buffer.from(bytes));
  }

  drain(): void {
    const unsent = this.#unsent;
    if (unsent === undefined) return;
    unsent.bytes = unsent.bytes.subarray(Math.max(0, this.#wire.write(unsent.bytes)));
    if (unsent.bytes.length > 0) return;
    this.#unsent = undefined;
    unsent.done();
  }

  closed(): void {
    this.close();
  }

  /** Closes the connection and rejects the pending read. */
  close(reason?: Error): void {
    if (this.#failure !== undefined) return;
    this.#failure = reason ?? new Error("the connection was closed");
    this.#socket.destroy();
    this.#ciphertext.destroy();
    this.#wire.end();
    this.#wake();
  }

  async #take(count: number): Promise<Buffer> {
    await this.#waitFor(() => this.#buffered >= count);
    const bytes = Buffer.concat(this.#chunks);
    this.#chunks = [bytes.subarray(count)];
    this.#buffered -= count;
    return bytes.subarray(0, count);
  }

  async #waitFor(isReady: () => boolean): Promise<void> {
    while (!isReady()) {
      if (this.#failure !== undefined) throw this.#failure;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}
