import { createHash, createPrivateKey, createPublicKey, type KeyObject, sign } from "node:crypto";
import * as v from "valibot";
import type { Clock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { validate, validateJson } from "../../lib/schema.ts";
import { createCertificateRequest, encodeKeyPem, newKey } from "../tls/make.ts";
import {
  type Directory,
  directoryReply,
  errorReply,
  httpChallenge,
  issuedOrderReply,
  newOrderReply,
  type Problem,
  statusReply,
} from "./replies.ts";

// A minimal ACME client (RFC 8555) for single-hostname orders with HTTP-01. The smallest ACME library has four
// dependencies, each larger than this file.

const MAX_BYTES = 1 << 20;
/** Stale nonces are common. Each badNonce error supplies a fresh nonce for the retry. */
const NONCE_TRIES = 5;
const POLL_MS = 1000;
const ORDER_TIMEOUT_MS = 180_000;
const CHALLENGE = "http-01";

export interface AcmeResponse {
  readonly status: number;
  readonly headers: { get(name: string): string | null };
  readonly body: string;
}

export interface AcmeOptions {
  /** URL of the server's directory. */
  readonly directory: string;
  /** The PEM private key that identifies the account. */
  readonly accountKey: string;
  /** The account's contact address, or an empty string. */
  readonly email: string;
  readonly clock: Clock;
  /** Sends one request without retrying. `content` is the JOSE body of a POST. `maxBytes` limits the response. */
  readonly sendRequest: (
    method: "GET" | "HEAD" | "POST",
    url: string,
    content: string,
    maxBytes: number,
  ) => Promise<AcmeResponse>;
}

/** An error or unusable response from the ACME server. */
export class AcmeError extends NetError {
  /** The delay that the server requested with `Retry-After`, if any. */
  readonly waitMs: number | undefined;

  constructor(tried: string, reason: string, waitMs: number | undefined) {
    super("unavailable", { tried, said: reason });
    this.waitMs = waitMs;
  }
}

export interface ObtainedCertificate {
  /** PEM: certificate, chain and key. */
  readonly pem: string;
}

/** Publishes a challenge response. Resolves once every load balancer serves it. */
export type PublishChallenge = (token: string, answer: string) => Promise<void>;

type Json = Readonly<Record<string, unknown>>;

/** Generates an account key in PEM format. */
export function newAccountKey(): string {
  return encodeKeyPem(newKey().privateKey);
}

export class AcmeClient {
  readonly #options: AcmeOptions;
  readonly #key: KeyObject;
  readonly #jwk: Json;
  #endpoints: Directory | undefined;
  #account: string | undefined;
  #nonce: string | undefined;

  constructor(options: AcmeOptions) {
    this.#options = options;
    this.#key = createPrivateKey(options.accountKey);
    const { crv, kty, x, y } = createPublicKey(this.#key).export({ format: "jwk" });
    // JWK thumbprints require this key order and no whitespace (RFC 7638).
    this.#jwk = { crv, kty, x, y };
  }

  /** Orders a certificate for a hostname. Rejects with an {@link AcmeError} if the server does not issue one. */
  async obtain(name: string, publish: PublishChallenge): Promise<ObtainedCertificate> {
    const { clock } = this.#options;
    const deadline = clock.monotonic() + ORDER_TIMEOUT_MS;
    const tried = `get a certificate for ${name}`;
    this.#account ??= await this.#register();
    const endpoint = await this.#resolveEndpoint("newOrder");
    const orderResponse = await this.#post(tried, endpoint, { identifiers: [{ type: "dns", value: name }] });
    const order = requireLocation(orderResponse, tried);
    const { authorizations, finalize } = validateJson(newOrderReply, orderResponse.body, malformedReplyError);
    for (const authorization of authorizations) {
      await this.#authorize(tried, authorization, publish, deadline);
    }
    await this.#pollUntil(tried, order, ["ready", "valid"], deadline);
    const pair = newKey();
    const csr = createCertificateRequest([name], pair).toBase64({ alphabet: "base64url", omitPadding: true });
    await this.#post(tried, finalize, { csr });
    const ready = await this.#pollUntil(tried, order, ["valid"], deadline);
    const { certificate } = validateJson(issuedOrderReply, ready.body, malformedReplyError);
    const { body } = await this.#post(tried, certificate, undefined);
    return { pem: `${body.trim()}\n${encodeKeyPem(pair.privateKey)}` };
  }

  /** Returns the account URL. The server creates the account if the key is new. */
  async #register(): Promise<string> {
    const { email, directory } = this.#options;
    const contact = email === "" ? {} : { contact: [`mailto:${email}`] };
    const tried = `register an ACME account at ${directory}`;
    const endpoint = await this.#resolveEndpoint("newAccount");
    return requireLocation(await this.#post(tried, endpoint, { termsOfServiceAgreed: true, ...contact }), tried);
  }

  async #authorize(tried: string, url: string, publish: PublishChallenge, deadline: number): Promise<void> {
    const { body } = await this.#post(tried, url, undefined);
    const { status, challenges } = validateJson(statusReply, body, malformedReplyError);
    if (status === "valid") return;
    const challenge = challenges.find(({ type }) => type === CHALLENGE);
    if (challenge === undefined) throw new AcmeError(tried, "the ACME server offers no HTTP-01 challenge", undefined);
    const { token, url: challengeUrl } = validate(httpChallenge, challenge, malformedReplyError);
    const thumbprint = createHash("sha256").update(JSON.stringify(this.#jwk)).digest("base64url");
    await publish(token, `${token}.${thumbprint}`);
    await this.#post(tried, challengeUrl, {});
    await this.#pollUntil(tried, url, ["valid"], deadline);
  }

  /** Polls an order or authorization until it reaches one of `states`. */
  async #pollUntil(tried: string, url: string, states: readonly string[], deadline: number): Promise<AcmeResponse> {
    const { clock } = this.#options;
    for (;;) {
      const response = await this.#post(tried, url, undefined);
      const { status: state, error, challenges } = validateJson(statusReply, response.body, malformedReplyError);
      if (states.includes(state)) return response;
      if (!["pending", "processing", "ready"].includes(state)) {
        const reason = describeProblem([error, ...challenges.map((challenge) => challenge.error)]);
        throw new AcmeError(tried, reason ?? `the server reports the status ${state}`, undefined);
      }
      if (clock.monotonic() > deadline)
        throw new AcmeError(tried, `the ACME order timed out with status ${state}`, undefined);
      const { promise, resolve } = Promise.withResolvers<void>();
      clock.schedule(Math.min(parseRetryAfter(response, clock) ?? POLL_MS, 10 * POLL_MS), resolve);
      await promise;
    }
  }

  async #resolveEndpoint(name: keyof Directory): Promise<string> {
    const { directory, sendRequest } = this.#options;
    if (this.#endpoints === undefined) {
      const response = await sendRequest("GET", directory, "", MAX_BYTES);
      if (response.status !== 200) throw responseError(`read ${directory}`, response, this.#options.clock);
      this.#endpoints = validateJson(directoryReply, response.body, malformedReplyError);
    }
    return this.#endpoints[name];
  }

  /** If `payload` is undefined, sends a POST-as-GET request. */
  async #post(tried: string, url: string, payload: object | undefined): Promise<AcmeResponse> {
    const { sendRequest, clock } = this.#options;
    const content = payload === undefined ? "" : encodeBase64Url(JSON.stringify(payload));
    for (let retriesLeft = NONCE_TRIES; ; retriesLeft--) {
      const nonce = this.#nonce ?? (await this.#fetchNonce());
      this.#nonce = undefined;
      const signer = this.#account === undefined ? { jwk: this.#jwk } : { kid: this.#account };
      const head = encodeBase64Url(JSON.stringify({ alg: "ES256", nonce, url, ...signer }));
      const signed = sign("sha256", Buffer.from(`${head}.${content}`), { key: this.#key, dsaEncoding: "ieee-p1363" });
      const message = { protected: head, payload: content, signature: signed.toString("base64url") };
      const response = await sendRequest("POST", url, JSON.stringify(message), MAX_BYTES);
      this.#nonce = response.headers.get("replay-nonce") ?? undefined;
      if (response.status < 300) return response;
      // The server may have lost its accounts. Register again on the next attempt.
      if (response.body.includes("urn:ietf:params:acme:error:accountDoesNotExist")) this.#account = undefined;
      if (retriesLeft === 0 || !response.body.includes("urn:ietf:params:acme:error:badNonce")) {
        throw responseError(tried, response, clock);
      }
    }
  }

  async #fetchNonce(): Promise<string> {
    const endpoint = await this.#resolveEndpoint("newNonce");
    const nonce = (await this.#options.sendRequest("HEAD", endpoint, "", 0)).headers.get("replay-nonce");
    if (nonce === null)
      throw new AcmeError(
        `request a nonce from ${endpoint}`,
        "the ACME response has no Replay-Nonce header",
        undefined,
      );
    return nonce;
  }
}

function encodeBase64Url(text: string): string {
  return Buffer.from(text).toString("base64url");
}

function malformedReplyError(problem: string): AcmeError {
  return new AcmeError("read the ACME server's reply", `malformed ACME reply (${problem})`, undefined);
}

function requireLocation({ headers }: AcmeResponse, tried: string): string {
  const location = headers.get("location");
  if (location === null) throw new AcmeError(tried, "the ACME response has no Location header", undefined);
  return location;
}

function responseError(tried: string, response: AcmeResponse, clock: Clock): AcmeError {
  const reply = v.safeParse(errorReply, response.body);
  const reason = reply.success ? describeProblem([reply.output]) : undefined;
  return new AcmeError(
    tried,
    reason ?? `the ACME server returned status ${response.status}`,
    parseRetryAfter(response, clock),
  );
}

/** Returns the first explanation in these problem documents, made safe for logs. */
function describeProblem(problems: readonly Problem[]): string | undefined {
  const explanation = problems.flatMap((problem) => [problem?.detail, problem?.type]).find(Boolean);
  return explanation?.replace(/\p{Cc}/gu, " ").slice(0, 500);
}

/** Converts `Retry-After`, given in seconds or as a date, to milliseconds. */
function parseRetryAfter({ headers }: AcmeResponse, clock: Clock): number | undefined {
  const text = headers.get("retry-after");
  if (text === null) return undefined;
  const ms = /^\d{1,9}$/.test(text) ? Number(text) * 1000 : Date.parse(text) - clock.now();
  return Number.isFinite(ms) ? Math.max(0, ms) : undefined;
}
