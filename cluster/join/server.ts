import { Connection, type Wire } from "../../gossip/connection.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import { FINGERPRINT_BYTES } from "../../gossip/key.ts";
import { STREAM_NONCE_BYTES, StreamSeal } from "../../gossip/stream-seal.ts";
import { RPC_MAGIC, type RpcHandler } from "../../gossip/transport.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Services } from "../../lib/services.ts";
import { KeyAgreement } from "./agreement.ts";
import {
  type JoinEnvelope,
  type JoinRequest,
  type JoinResponse,
  parseJoinRequest,
  REASONS,
  type RejectionReason,
  rejectionError,
} from "./protocol.ts";
import type { JoinTokens } from "./tokens.ts";

export interface JoinServerOptions extends Pick<Services, "log" | "clock"> {
  readonly tokens: JoinTokens;
  readonly randomBytes: (count: number) => Uint8Array;
  /** Builds the response for a host with a valid token. Throws a NetError with a suggested fix to reject the host. */
  readonly buildResponse: (request: JoinRequest, address: string) => JoinResponse;
}

/** Limit per connection. A request takes a few hundred bytes. */
const MAX_BYTES = 16 * 1024;
/** An address is blocked for the rest of the minute after this many rejections. */
const MAX_REJECTIONS = 20;
const REJECTION_WINDOW_MS = 60_000;
const MAX_ADDRESSES = 1000;

/** Serves join requests from hosts that hold a token, one request per connection. */
export class JoinServer {
  readonly #options: JoinServerOptions;
  /** Rejection counts by address for the current minute. */
  readonly #rejections = new Map<string, number>();
  #windowStartedAt = Number.NEGATIVE_INFINITY;

  constructor(options: JoinServerOptions) {
    this.#options = options;
  }

  /** Handles a connection that started with {@link RPC_MAGIC}. The transport enforces the quota and the deadline. */
  accept(from: string, wire: Wire): RpcHandler {
    const { host } = parseEndpoint(from);
    const session = new JoinSession(host, wire, this.#options, (reason) => this.#refuse(host, wire, reason));
    const isBusy = this.#countRejections(host) >= MAX_REJECTIONS;
    if (isBusy) this.#refuse(host, wire, "busy");
    return {
      receive: (bytes) => (isBusy ? undefined : session.receive(bytes)),
      drain: () => session.drain(),
      closed: () => {},
    };
  }

  #refuse(host: string, wire: Wire, reason: RejectionReason): void {
    const refusals = this.#countRejections(host) + 1;
    if (this.#rejections.size < MAX_ADDRESSES || this.#rejections.has(host)) this.#rejections.set(host, refusals);
    if (refusals <= MAX_REJECTIONS) this.#options.log.warn("host not let in", { address: host, token: reason });
    wire.write(Buffer.concat([RPC_MAGIC, Uint8Array.of(REASONS.indexOf(reason))]));
    wire.end();
  }

  #countRejections(host: string): number {
    const now = this.#options.clock.monotonic();
    if (now - this.#windowStartedAt >= REJECTION_WINDOW_MS) {
      this.#windowStartedAt = now;
      this.#rejections.clear();
    }
    return this.#rejections.get(host) ?? 0;
  }
}

/** The server side of one join connection. */
class JoinSession {
  readonly #host: string;
  readonly #wire: Wire;
  readonly #options: JoinServerOptions;
  readonly #refuse: (reason: RejectionReason) => void;
  #fingerprint: Uint8Array = new Uint8Array(0);
  #connection: Connection | undefined;
  #received = 0;
  #isDone = false;

  constructor(host: string, wire: Wire, options: JoinServerOptions, refuse: (reason: RejectionReason) => void) {
    this.#host = host;
    this.#wire = wire;
    this.#options = options;
    this.#refuse = refuse;
  }

  receive(bytes: Uint8Array): void {
    this.#received += bytes.length;
    if (this.#isDone) return;
    try {
      if (this.#received > MAX_BYTES) {
        throw new NetError("invalid", { tried: "read the join request", reason: "the request is too large" });
      }
      const sealed = this.#connection === undefined ? this.#readFingerprint(bytes) : bytes;
      const [request] = this.#connection?.receive(sealed) ?? [];
      if (request === undefined) return;
      // The client closes the connection after it receives the response.
      this.#isDone = true;
      this.#connection?.send(Buffer.from(JSON.stringify(this.#respond(parseJoinRequest(request)))));
    } catch (error) {
      this.#isDone = true;
      this.#options.log.warn("host not let in", { address: this.#host, problem: messageOf(error) });
      this.#wire.end();
    }
  }

  drain(): void {
    this.#connection?.drain();
  }

  /** Reads the token fingerprint and returns the remaining bytes. */
  #readFingerprint(bytes: Uint8Array): Uint8Array {
    const { tokens, randomBytes } = this.#options;
    const all = Buffer.concat([this.#fingerprint, bytes]);
    this.#fingerprint = all.subarray(0, FINGERPRINT_BYTES);
    if (all.length < FINGERPRINT_BYTES) return new Uint8Array(0);
    const key = tokens.find(this.#fingerprint);
    if (typeof key === "string") {
      this.#isDone = true;
      this.#refuse(key);
      return new Uint8Array(0);
    }
    const seal = new StreamSeal("acceptor", { primary: key, others: [] }, randomBytes(STREAM_NONCE_BYTES));
    this.#connection = new Connection(this.#host, "acceptor", seal);
    this.#connection.open(this.#wire);
    return all.subarray(FINGERPRINT_BYTES);
  }

  #respond(request: JoinRequest): JoinEnvelope {
    const { tokens, buildResponse, log } = this.#options;
    const { name, release, trial } = request;
    const host = { address: this.#host, name, release, token: this.#fingerprint.toHex() };
    try {
      const response = buildResponse(request, this.#host);
      const agreement = new KeyAgreement();
      const sealed = agreement.seal(JSON.stringify(response), request.key);
      const receipt = computeReceipt(request, response);
      const problem = trial ? tokens.check(this.#fingerprint, receipt) : tokens.use(this.#fingerprint, name, receipt);
      if (problem !== undefined) throw rejectionError(response.node, problem);
      log.info(trial ? "host asked what it would get" : "host let in", host);
      return { key: agreement.publicKey, sealed };
    } catch (error) {
      if (!(error instanceof NetError)) throw error;
      log.warn("host not let in", { ...host, problem: error.message });
      const { reason = error.tried, remedy = "try again with a new token" } = error;
      return { refusal: { said: reason, remedy, code: error.code } };
    }
  }
}

/**
 * Computes the receipt that lets a host repeat an interrupted join with the same token. The receipt depends on the
 * current cluster secret, so a host cannot repeat its join after a rotation to obtain the new secret.
 */
function computeReceipt({ attempt }: JoinRequest, { fingerprint }: JoinResponse): string | undefined {
  return attempt === undefined ? undefined : Bun.SHA256.hash(`${fingerprint} ${attempt}`, "hex").slice(0, 32);
}
