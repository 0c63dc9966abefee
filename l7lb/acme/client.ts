import { createHash, createPrivateKey, createPublicKey, type KeyObject, sign } from "node:crypto";
import type { Clock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { isObject } from "../../lib/object.ts";
import { certificateRequest, newKey, pemOfKey } from "../tls/make.ts";

// Talks to an ACME server (RFC 8555): an account, an order for one host name, HTTP-01, the certificate. The smallest
// library for it brings four others that are each larger than this file.

const MAX_BYTES = 1 << 20;
/** Nonces that the server doesn't know any more are usual; each refusal brings a new one. */
const NONCE_TRIES = 5;
const POLL_MS = 1000;
const ORDER_LIMIT_MS = 180_000;
const CHALLENGE = "http-01";

export interface AcmeResponse {
  readonly status: number;
  readonly headers: { get(name: string): string | null };
  readonly body: string;
}

export interface AcmeOptions {
  /** URL of the server's directory. */
  readonly directory: string;
  /** PEM. Who has it is the account. */
  readonly accountKey: string;
  /** Mail address for the server's operators; empty: none. */
  readonly email: string;
  readonly clock: Clock;
  /** Asks once; `content` is sent as JOSE by POST. `most`: bytes of the answer that are read. */
  readonly ask: (method: "GET" | "HEAD" | "POST", url: string, content: string, most: number) => Promise<AcmeResponse>;
}

/** A refusal of the server. */
export class AcmeRefusal extends NetError {
  /** Time that the server wants to have no more requests of this kind, milliseconds; undefined when it says nothing. */
  readonly waitMs: number | undefined;

  constructor(tried: string, said: string, waitMs: number | undefined) {
    super("unavailable", { tried, said });
    this.waitMs = waitMs;
  }
}

export interface Obtained {
  /** PEM: certificate, chain and key. */
  readonly pem: string;
}

/** How the answer to a challenge becomes known: resolves when every balancer serves it. */
export type Publish = (token: string, answer: string) => Promise<void>;

type Json = Readonly<Record<string, unknown>>;

/** A new key for an account, PEM. */
export function newAccountKey(): string {
  return pemOfKey(newKey().privateKey);
}

export class AcmeClient {
  readonly #options: AcmeOptions;
  readonly #key: KeyObject;
  readonly #jwk: Json;
  #places: Json | undefined;
  #account: string | undefined;
  #nonce: string | undefined;

  constructor(options: AcmeOptions) {
    this.#options = options;
    this.#key = createPrivateKey(options.accountKey);
    const { crv, kty, x, y } = createPublicKey(this.#key).export({ format: "jwk" });
    // In this order, and without spaces, it is what thumbprints are made of (RFC 7638).
    this.#jwk = { crv, kty, x, y };
  }

  /** Gets a certificate for a host name. Rejects with an {@link AcmeRefusal} when the server gives none. */
  async obtain(name: string, publish: Publish): Promise<Obtained> {
    const { clock } = this.#options;
    const until = clock.monotonic() + ORDER_LIMIT_MS;
    const tried = `get a certificate for ${name}`;
    this.#account ??= await this.#open();
    const place = await this.#place("newOrder");
    const made = await this.#post(tried, place, { identifiers: [{ type: "dns", value: name }] });
    const order = locationOf(made, tried);
    for (const authorization of textsIn(objectIn(made)["authorizations"])) {
      await this.#authorize(tried, authorization, publish, until);
    }
    await this.#until(tried, order, ["ready", "valid"], until);
    const pair = newKey();
    const csr = certificateRequest([name], pair).toBase64({ alphabet: "base64url", omitPadding: true });
    await this.#post(tried, textIn(objectIn(made), "finalize"), { csr });
    const ready = await this.#until(tried, order, ["valid"], until);
    const { body } = await this.#post(tried, textIn(ready, "certificate"), undefined);
    return { pem: `${body.trim()}\n${pemOfKey(pair.privateKey)}` };
  }

  /** The account of the key: the server makes one, or knows it. */
  async #open(): Promise<string> {
    const { email, directory } = this.#options;
    const contact = email === "" ? {} : { contact: [`mailto:${email}`] };
    const tried = `open an account at ${directory}`;
    const place = await this.#place("newAccount");
    return locationOf(await this.#post(tried, place, { termsOfServiceAgreed: true, ...contact }), tried);
  }

  async #authorize(tried: string, url: string, publish: Publish, until: number): Promise<void> {
    const authorization = objectIn(await this.#post(tried, url, undefined));
    if (authorization["status"] === "valid") return;
    const challenges = Array.isArray(authorization["challenges"]) ? authorization["challenges"].filter(isObject) : [];
    const challenge = challenges.find(({ type }) => type === CHALLENGE);
    if (challenge === undefined) throw new AcmeRefusal(tried, "the server doesn't offer to ask over HTTP", undefined);
    const token = textIn(challenge, "token");
    const print = createHash("sha256").update(JSON.stringify(this.#jwk)).digest("base64url");
    await publish(token, `${token}.${print}`);
    await this.#post(tried, textIn(challenge, "url"), {});
    await this.#until(tried, url, ["valid"], until);
  }

  /** Asks until an object has one of these states. */
  async #until(tried: string, url: string, states: readonly string[], limit: number): Promise<Json> {
    const { clock } = this.#options;
    for (;;) {
      const response = await this.#post(tried, url, undefined);
      const found = objectIn(response);
      const state = String(found["status"]);
      if (states.includes(state)) return found;
      if (!["pending", "processing", "ready"].includes(state)) throw new AcmeRefusal(tried, reasonIn(found), undefined);
      if (clock.monotonic() > limit) throw new AcmeRefusal(tried, `the server has it ${state} for too long`, undefined);
      const { promise, resolve } = Promise.withResolvers<void>();
      clock.schedule(Math.min(waitOf(response, clock) ?? POLL_MS, 10 * POLL_MS), resolve);
      await promise;
    }
  }

  async #place(name: string): Promise<string> {
    const { directory, ask } = this.#options;
    if (this.#places === undefined) {
      const response = await ask("GET", directory, "", MAX_BYTES);
      if (response.status !== 200) throw refusalIn(`read ${directory}`, response, this.#options.clock);
      this.#places = objectIn(response);
    }
    return textIn(this.#places, name);
  }

  /** `payload` undefined: only reads. */
  async #post(tried: string, url: string, payload: object | undefined): Promise<AcmeResponse> {
    const { ask, clock } = this.#options;
    const content = payload === undefined ? "" : encoded(JSON.stringify(payload));
    for (let left = NONCE_TRIES; ; left--) {
      const nonce = this.#nonce ?? (await this.#newNonce());
      this.#nonce = undefined;
      const who = this.#account === undefined ? { jwk: this.#jwk } : { kid: this.#account };
      const head = encoded(JSON.stringify({ alg: "ES256", nonce, url, ...who }));
      const signed = sign("sha256", Buffer.from(`${head}.${content}`), { key: this.#key, dsaEncoding: "ieee-p1363" });
      const message = { protected: head, payload: content, signature: signed.toString("base64url") };
      const response = await ask("POST", url, JSON.stringify(message), MAX_BYTES);
      this.#nonce = response.headers.get("replay-nonce") ?? undefined;
      if (response.status < 300) return response;
      // It may have lost its accounts: the next try opens another one.
      if (response.body.includes("urn:ietf:params:acme:error:accountDoesNotExist")) this.#account = undefined;
      if (left === 0 || !response.body.includes("urn:ietf:params:acme:error:badNonce")) {
        throw refusalIn(tried, response, clock);
      }
    }
  }

  async #newNonce(): Promise<string> {
    const place = await this.#place("newNonce");
    const nonce = (await this.#options.ask("HEAD", place, "", 0)).headers.get("replay-nonce");
    if (nonce === null) throw new AcmeRefusal(`ask ${place}`, "the server gives no nonce", undefined);
    return nonce;
  }
}

function encoded(text: string): string {
  return Buffer.from(text).toString("base64url");
}

function objectIn({ body }: AcmeResponse): Json {
  try {
    const found: unknown = JSON.parse(body);
    if (isObject(found)) return found;
  } catch {
    // It isn't JSON: the same as another form of it.
  }
  throw new AcmeRefusal("understand the ACME server", `it says ${JSON.stringify(body.slice(0, 100))}`, undefined);
}

function textIn(object: Json, name: string): string {
  const found = object[name];
  if (typeof found === "string" && found !== "" && found.length < 2000) return found;
  throw new AcmeRefusal("understand the ACME server", `its answer has no ${name}`, undefined);
}

function textsIn(value: unknown): string[] {
  return Array.isArray(value) ? value.filter((each) => typeof each === "string").slice(0, 10) : [];
}

function locationOf({ headers }: AcmeResponse, tried: string): string {
  const location = headers.get("location");
  if (location === null) throw new AcmeRefusal(tried, "the server doesn't say where it is", undefined);
  return location;
}

function refusalIn(tried: string, response: AcmeResponse, clock: Clock): AcmeRefusal {
  let said = `the server answers with status ${response.status}`;
  try {
    said = reasonIn({ error: JSON.parse(response.body) });
  } catch {
    // An error page of a proxy, perhaps: the status says enough.
  }
  return new AcmeRefusal(tried, said, waitOf(response, clock));
}

/** What a problem document (RFC 7807) says, of an object or of its parts. */
function reasonIn(found: Json): string {
  const parts = [found, ...(Array.isArray(found["challenges"]) ? found["challenges"].filter(isObject) : [])];
  const details = parts.flatMap(({ error }) => (isObject(error) ? [error["detail"], error["type"]] : []));
  const said = details.find((detail) => typeof detail === "string" && detail !== "");
  const plain = typeof said === "string" ? said.replace(/\p{Cc}/gu, " ").slice(0, 500) : "";
  return plain === "" ? `the server has it ${String(found["status"])}` : plain;
}

/** `Retry-After`, in seconds or as a date. */
function waitOf({ headers }: AcmeResponse, clock: Clock): number | undefined {
  const text = headers.get("retry-after");
  if (text === null) return undefined;
  const ms = /^\d{1,9}$/.test(text) ? Number(text) * 1000 : Date.parse(text) - clock.now();
  return Number.isFinite(ms) ? Math.max(0, ms) : undefined;
}
