import { createHash, createHmac, createPrivateKey, createPublicKey, type KeyObject, sign } from "node:crypto";
import * as v from "valibot";
import { messageOf } from "../../lib/error.ts";
import { validateJson } from "../../lib/formats/schema.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import type { Services } from "../../lib/services.ts";
import { AcmeError, isRejection, isTransient, malformedReplyError, problemToError } from "./errors.ts";
import { accountReply, type Directory, directoryReply, errorReply } from "./replies.ts";

const MAX_BYTES = 1 << 20;
/** Stale nonces are common. Each badNonce error supplies a fresh nonce, so the retry needs no delay. */
const NONCE_RETRIES = 10;
/** The delays between attempts after a transient error, unless the server requests a longer delay. */
const RETRY_DELAYS_MS = [1000, 2000, 4000, 8000, 16_000];
const DIRECTORY_LIFETIME_MS = 3_600_000;

export interface AcmeResponse {
  readonly status: number;
  readonly headers: { get(name: string): string | null };
  readonly body: string;
}

/** External account binding (RFC 8555, section 7.3.4). */
export interface AccountBinding {
  readonly keyId: string;
  /** Returns the secret MAC key. Called only to create an account. */
  readonly readKey: () => Uint8Array;
}

export interface SessionOptions extends Pick<Services, "log" | "clock"> {
  /** URL of the server's directory. */
  readonly directory: string;
  /** Returns the PEM private key that identifies the account. */
  readonly loadAccountKey: () => Promise<string>;
  /** The account's contact address, or an empty string. */
  readonly email: string;
  readonly binding: AccountBinding | undefined;
  /** Ends all operations at their next request. */
  readonly signal: AbortSignal;
  /**
   * Sends one request without retrying, and rejects with an {@link AcmeError} if no response arrives. `content` is the
   * JOSE body of a POST. `maxBytes` limits the response.
   */
  readonly sendRequest: (
    method: "GET" | "HEAD" | "POST",
    url: string,
    content: string,
    maxBytes: number,
  ) => Promise<AcmeResponse>;
}

/** The context of a series of requests. */
export interface Operation {
  /** The operation as a verb phrase, for errors. */
  readonly tried: string;
  /** The monotonic time after which no wait may end. */
  readonly deadline: number;
}

interface Signer {
  readonly key: KeyObject;
  readonly jwk: object;
}

/** Sends signed requests to an ACME server (RFC 8555, sections 6 and 7.3), and retries transient errors. */
export class AcmeSession {
  readonly #options: SessionOptions;
  #signer: Signer | undefined;
  #directory: { readonly endpoints: Directory; readonly readAt: number } | undefined;
  #account: string | undefined;
  #nonce: string | undefined;

  constructor(options: SessionOptions) {
    this.#options = options;
  }

  async endpoints(operation: Operation): Promise<Directory> {
    const { directory, clock } = this.#options;
    if (this.#directory === undefined || clock.monotonic() - this.#directory.readAt > DIRECTORY_LIFETIME_MS) {
      const { body } = await this.get(operation, directory);
      const endpoints = validateJson(directoryReply, body, malformedReplyError);
      this.#directory = { endpoints, readAt: clock.monotonic() };
    }
    return this.#directory.endpoints;
  }

  /** Returns the JWK thumbprint of the account key (RFC 7638). */
  async thumbprint(): Promise<string> {
    const { jwk } = await this.#loadSigner();
    return createHash("sha256").update(JSON.stringify(jwk)).digest("base64url");
  }

  get(operation: Operation, url: string): Promise<AcmeResponse> {
    return this.#retry(operation, async () => this.#check(operation, await this.#send("GET", url, "")));
  }

  /** Sends a request on behalf of the account. If `payload` is undefined, sends a POST-as-GET request. */
  async post(operation: Operation, url: string, payload: object | undefined): Promise<AcmeResponse> {
    this.#account ??= await this.#register(operation);
    try {
      return await this.#postAs(operation, url, payload, this.#account);
    } catch (error) {
      if (!isRejection(error) || error.details.type !== "accountDoesNotExist") throw error;
      // The server has lost its accounts.
      this.#account = await this.#register(operation);
      return this.#postAs(operation, url, payload, this.#account);
    }
  }

  /** Sends a request that is signed with a certificate's PEM key instead of the account key. */
  postWithKey(operation: Operation, url: string, payload: object, key: string): Promise<AcmeResponse> {
    return this.#postAs(operation, url, payload, undefined, createSigner(key));
  }

  /** Waits for `ms`. Returns false at once if the wait would end after the deadline. */
  async pause({ deadline }: Operation, ms: number): Promise<boolean> {
    const { clock } = this.#options;
    if (clock.monotonic() + ms > deadline) return false;
    await sleep(clock, ms);
    return true;
  }

  /** Converts `Retry-After`, given in seconds or as a date, to milliseconds. */
  retryAfter({ headers }: AcmeResponse): number | undefined {
    const text = headers.get("retry-after");
    if (text === null) return undefined;
    const ms = /^\d{1,12}$/.test(text) ? Number(text) * 1000 : Date.parse(text) - this.#options.clock.now();
    return Number.isFinite(ms) ? Math.max(0, ms) : undefined;
  }

  /** Returns the account URL. The server creates the account if the key is new. */
  async #register(operation: Operation): Promise<string> {
    const { email, binding } = this.#options;
    const { newAccount } = await this.endpoints(operation);
    const contact = email === "" ? [] : [`mailto:${email}`];
    const send = (payload: object): Promise<AcmeResponse> => this.#postAs(operation, newAccount, payload, undefined);
    const ignoreRejection = (error: unknown): undefined => {
      if (!isRejection(error)) throw error;
    };
    try {
      // Some CAs accept a binding only once, so look for an existing account first.
      const existing = binding && (await send({ onlyReturnExisting: true }).catch(ignoreRejection));
      const response =
        existing ??
        (await send({
          termsOfServiceAgreed: true,
          ...(email !== "" && { contact }),
          ...(binding && { externalAccountBinding: signBinding(binding, newAccount, await this.#loadSigner()) }),
        }));
      const account = requireLocation(response, operation);
      if (response.status === 200) await this.#updateContact(operation, account, response, contact);
      return account;
    } catch (error) {
      if (!isRejection(error) || error.details.reason !== "other") throw error;
      throw new AcmeError(error.tried, error.reason ?? "", { reason: "account" });
    }
  }

  /** Registration leaves an existing account unchanged. A failed update must not prevent a renewal. */
  async #updateContact(operation: Operation, url: string, { body }: AcmeResponse, contact: string[]): Promise<void> {
    const reply = v.safeParse(accountReply, body);
    if (!reply.success || Bun.deepEquals(reply.output.contact, contact)) return;
    await this.#postAs(operation, url, { contact }, url).catch((error: unknown) =>
      this.#options.log.warn("ACME contact not updated", { problem: messageOf(error) }),
    );
  }

  async #postAs(
    operation: Operation,
    url: string,
    payload: object | undefined,
    account: string | undefined,
    signer?: Signer,
  ): Promise<AcmeResponse> {
    const { key, jwk } = signer ?? (await this.#loadSigner());
    const { newNonce } = await this.endpoints(operation);
    const content = payload === undefined ? "" : encodeJson(payload);
    return this.#retry(operation, async () => {
      const nonce = this.#nonce ?? (await this.#fetchNonce(operation, newNonce));
      this.#nonce = undefined;
      const head = encodeJson({ alg: "ES256", nonce, url, ...(account === undefined ? { jwk } : { kid: account }) });
      const signed = sign("sha256", Buffer.from(`${head}.${content}`), { key, dsaEncoding: "ieee-p1363" });
      const message = { protected: head, payload: content, signature: signed.toString("base64url") };
      const response = await this.#send("POST", url, JSON.stringify(message));
      this.#nonce = response.headers.get("replay-nonce") ?? undefined;
      return this.#check(operation, response);
    });
  }

  async #fetchNonce(operation: Operation, url: string): Promise<string> {
    const nonce = this.#check(operation, await this.#send("HEAD", url, "")).headers.get("replay-nonce");
    if (nonce !== null) return nonce;
    throw new AcmeError(operation.tried, "the ACME response has no Replay-Nonce header", { reason: "other" });
  }

  async #retry(operation: Operation, attempt: () => Promise<AcmeResponse>): Promise<AcmeResponse> {
    const delays = [...RETRY_DELAYS_MS];
    for (let nonceRetries = NONCE_RETRIES; ;) {
      try {
        return await attempt();
      } catch (error) {
        if (!(error instanceof AcmeError) || !isTransient(error)) throw error;
        const { type, reason, waitMs } = error.details;
        if (type === "badNonce" && nonceRetries-- > 0) continue;
        // A rate limit without a delay may last for days.
        const delay = reason === "rate-limit" && waitMs === undefined ? undefined : delays.shift();
        if (delay === undefined || !(await this.pause(operation, Math.max(delay, waitMs ?? 0)))) throw error;
      }
    }
  }

  #send(method: "GET" | "HEAD" | "POST", url: string, content: string): Promise<AcmeResponse> {
    this.#options.signal.throwIfAborted();
    return this.#options.sendRequest(method, url, content, MAX_BYTES);
  }

  /** Throws unless the response reports success. */
  #check({ tried }: Operation, response: AcmeResponse): AcmeResponse {
    const { status, body } = response;
    if (status < 300) return response;
    const reply = v.safeParse(errorReply, body);
    const isOutage = status >= 500 || status === 408;
    const error = problemToError(
      tried,
      reply.success ? reply.output : undefined,
      `the ACME server returned status ${status}`,
      {
        reason: status === 429 ? "rate-limit" : isOutage ? "unavailable" : "other",
        status,
        waitMs: this.retryAfter(response),
      },
    );
    // Let's Encrypt reports overload as status 503 with the type rateLimited.
    throw status === 503
      ? new AcmeError(tried, error.reason ?? "", { ...error.details, reason: "unavailable" })
      : error;
  }

  async #loadSigner(): Promise<Signer> {
    this.#signer ??= createSigner(await this.#options.loadAccountKey());
    return this.#signer;
  }
}

function createSigner(pem: string): Signer {
  const key = createPrivateKey(pem);
  const { crv, kty, x, y } = createPublicKey(key).export({ format: "jwk" });
  // JWK thumbprints require this key order.
  return { key, jwk: { crv, kty, x, y } };
}

export function requireLocation({ headers }: AcmeResponse, { tried }: Operation): string {
  const location = headers.get("location");
  if (location !== null) return location;
  throw new AcmeError(tried, "the ACME response has no Location header", { reason: "other" });
}

function signBinding({ keyId, readKey }: AccountBinding, url: string, { jwk }: Signer): object {
  const [head, payload] = [encodeJson({ alg: "HS256", kid: keyId, url }), encodeJson(jwk)];
  const signature = createHmac("sha256", readKey()).update(`${head}.${payload}`).digest("base64url");
  return { protected: head, payload, signature };
}

function encodeJson(value: object): string {
  return Buffer.from(JSON.stringify(value)).toString("base64url");
}
