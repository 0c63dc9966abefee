import { validate, validateJson } from "../../lib/formats/schema.ts";
import { findCertificateFor } from "../tls/identities.ts";
import { createCertificateRequest, encodeKeyPem, newKey } from "../tls/make.ts";
import { splitPem } from "../tls/pem.ts";
import { encodeDer } from "../tls/x509.ts";
import { AcmeError, isRejection, malformedReplyError, problemToError } from "./errors.ts";
import {
  httpChallenge,
  issuedOrderReply,
  newOrderReply,
  renewalReply,
  type StatusReply,
  statusReply,
} from "./replies.ts";
import { type AcmeResponse, AcmeSession, type Operation, requireLocation, type SessionOptions } from "./session.ts";

// A minimal ACME client (RFC 8555) for single-hostname orders with HTTP-01. The smallest ACME library has four
// dependencies, each larger than this client.

const POLL_MS = 1000;
/** Must be well below the time after which other nodes consider an order abandoned. */
const ORDER_TIMEOUT_MS = 300_000;
const RENEWAL_INFO_TIMEOUT_MS = 10_000;
/** A saved order that still fails after this time gives way to a new order. */
const MAX_RESUME_MS = 86_400_000;
/** An operator waits for a revocation, so it gets few retries. */
const REVOCATION_RETRY_MS = 5000;
/** RFC 5280, section 5.3.1. Let's Encrypt records this reason for every request that the certificate's key signs. */
const KEY_COMPROMISE = 1;
const CHALLENGE = "http-01";

/** An authorized order, saved before the CA issues the certificate so that no failure can lose the certificate. */
export interface SavedOrder {
  readonly url: string;
  readonly finalize: string;
  /** The certificate's private key in PEM format. */
  readonly key: string;
  /** The fingerprint of the certificate that the order renews, or an empty string. */
  readonly renews: string;
  /** Unix time in milliseconds. */
  readonly savedAt: number;
}

export interface AcmeOptions extends SessionOptions {
  /** Saved orders, by hostname. The caller of `obtain` removes the order once it has stored the certificate. */
  readonly orders: {
    readonly read: (name: string) => SavedOrder | undefined;
    readonly write: (name: string, order: SavedOrder) => Promise<void>;
    readonly remove: (name: string) => void;
  };
}

/** Publishes a challenge response. Resolves once every load balancer serves it. */
export type PublishChallenge = (token: string, answer: string) => Promise<void>;

/** The certificate that an order renews. */
export interface RenewedCertificate {
  readonly fingerprint: string;
  /** The certificate's ARI identifier, if it has one. */
  readonly renewalId: string | undefined;
}

/** The CA's suggested renewal window (RFC 9773), as Unix time in milliseconds. */
export interface RenewalInfo {
  readonly start: number;
  readonly end: number;
  /** The delay that the CA requests before the next query. */
  readonly waitMs: number | undefined;
}

export class AcmeClient {
  readonly #options: AcmeOptions;
  readonly #session: AcmeSession;

  constructor(options: AcmeOptions) {
    this.#options = options;
    this.#session = new AcmeSession(options);
  }

  /** Resumes the hostname's saved order, or places a new order. Returns the certificate, chain and key as PEM. */
  async obtain(name: string, publish: PublishChallenge, renewed?: RenewedCertificate): Promise<string> {
    const { clock, orders } = this.#options;
    const operation = { tried: `get a certificate for ${name}`, deadline: clock.monotonic() + ORDER_TIMEOUT_MS };
    const renews = renewed?.fingerprint ?? "";
    const resumed = await this.#resume(operation, name, renews);
    if (resumed !== undefined) return resumed;
    const response = await this.#createOrder(operation, name, renewed?.renewalId);
    const url = requireLocation(response, operation);
    const { authorizations, finalize } = validateJson(newOrderReply, response.body, malformedReplyError);
    for (const authorization of authorizations) await this.#authorize(operation, authorization, publish);
    const order = { url, finalize, renews, key: encodeKeyPem(newKey().privateKey), savedAt: clock.now() };
    await orders.write(name, order);
    return this.#complete(operation, name, order);
  }

  /** Returns undefined if the CA does not offer renewal information. */
  async fetchRenewalInfo(renewalId: string): Promise<RenewalInfo | undefined> {
    const deadline = this.#options.clock.monotonic() + RENEWAL_INFO_TIMEOUT_MS;
    const operation = { tried: "get renewal information", deadline };
    const { renewalInfo } = await this.#session.endpoints(operation);
    if (renewalInfo === undefined) return undefined;
    const response = await this.#session.get(operation, `${renewalInfo.replace(/\/$/, "")}/${renewalId}`);
    const { suggestedWindow } = validateJson(renewalReply, response.body, malformedReplyError);
    return { ...suggestedWindow, waitMs: this.#session.retryAfter(response) };
  }

  /**
   * Revokes a PEM certificate (RFC 8555, section 7.6). The certificate's own key signs the request, because the account
   * that ordered it may belong to a node that is gone.
   */
  async revoke(name: string, pem: string): Promise<void> {
    const deadline = this.#options.clock.monotonic() + REVOCATION_RETRY_MS;
    const operation = { tried: `revoke the certificate for ${name}`, deadline };
    const { revokeCert } = await this.#session.endpoints(operation);
    if (revokeCert === undefined)
      throw new AcmeError(operation.tried, "the CA offers no revocation", { reason: "other" });
    const { chain, key } = splitPem(pem);
    const certificate = encodeDer(chain).toString("base64url");
    try {
      await this.#session.postWithKey(operation, revokeCert, { certificate, reason: KEY_COMPROMISE }, key);
    } catch (error) {
      if (!isRejection(error) || error.details.type !== "alreadyRevoked") throw error;
    }
  }

  /** Returns undefined if no saved order can yield a certificate. */
  async #resume(operation: Operation, name: string, renews: string): Promise<string | undefined> {
    const { orders, clock } = this.#options;
    const order = orders.read(name);
    if (order === undefined) return undefined;
    try {
      if (order.renews === renews) return await this.#complete(operation, name, order);
    } catch (error) {
      this.#options.signal.throwIfAborted();
      const isGone = isRejection(error) || orders.read(name) === undefined;
      if (!isGone && clock.now() - order.savedAt < MAX_RESUME_MS) throw error;
    }
    orders.remove(name);
    return undefined;
  }

  async #createOrder(operation: Operation, name: string, replaces: string | undefined): Promise<AcmeResponse> {
    const { newOrder, renewalInfo } = await this.#session.endpoints(operation);
    const identifiers = [{ type: "dns", value: name }];
    if (replaces !== undefined && renewalInfo !== undefined) {
      try {
        return await this.#session.post(operation, newOrder, { identifiers, replaces });
      } catch (error) {
        // Besides alreadyReplaced, CAs use various errors for a certificate that another node's account ordered.
        const isInternal = error instanceof AcmeError && error.details.status === 500;
        if (!isRejection(error) && !isInternal) throw error;
      }
    }
    return this.#session.post(operation, newOrder, { identifiers });
  }

  async #authorize(operation: Operation, url: string, publish: PublishChallenge): Promise<void> {
    const { status, challenges } = await this.#readStatus(operation, url);
    if (status === "valid") return;
    const challenge = challenges.find(({ type }) => type === CHALLENGE);
    if (challenge === undefined) {
      throw new AcmeError(operation.tried, "the ACME server offers no HTTP-01 challenge", { reason: "name" });
    }
    const { token, url: challengeUrl } = validate(httpChallenge, challenge, malformedReplyError);
    await publish(token, `${token}.${await this.#session.thumbprint()}`);
    await this.#startTransition(operation, challengeUrl, {}, challengeUrl, "pending");
    await this.#pollUntil(operation, url, ["valid"], "challenge");
  }

  /** Finalizes the order if necessary, and downloads the certificate. */
  async #complete(operation: Operation, name: string, { url, finalize, key }: SavedOrder): Promise<string> {
    let order: { readonly status: string; readonly body: string };
    try {
      order = await this.#pollUntil(operation, url, ["ready", "valid"], "other");
      if (order.status === "ready") {
        const csr = createCertificateRequest([name], key).toBase64({ alphabet: "base64url", omitPadding: true });
        await this.#startTransition(operation, finalize, { csr }, url, "ready");
        order = await this.#pollUntil(operation, url, ["valid"], "other");
      }
    } catch (error) {
      if (error instanceof InvalidStatusError) this.#options.orders.remove(name);
      throw error;
    }
    const { certificate } = validateJson(issuedOrderReply, order.body, malformedReplyError);
    const pem = `${(await this.#session.post(operation, certificate, undefined)).body.trim()}\n${key}`;
    if (findCertificateFor(name, pem) === undefined) throw malformedReplyError("not the ordered certificate");
    return pem;
  }

  /**
   * Sends a request that moves the resource at `statusUrl` out of the status `before`. If a response was lost, the
   * server rejects the repeated request although the transition has started.
   */
  async #startTransition(
    operation: Operation,
    url: string,
    payload: object,
    statusUrl: string,
    before: string,
  ): Promise<void> {
    try {
      const waitMs = this.#session.retryAfter(await this.#session.post(operation, url, payload));
      if (waitMs !== undefined && !(await this.#session.pause(operation, waitMs))) throw timedOut(operation, waitMs);
    } catch (error) {
      if (!isRejection(error)) throw error;
      const { status } = await this.#readStatus(operation, statusUrl);
      // If the request made the resource invalid, a specific error explains that better than the status does.
      if (status === before || (status === "invalid" && error.details.reason !== "other")) throw error;
    }
  }

  /** Polls an order or authorization until it reaches one of `states`. `reason` classifies an unexplained failure. */
  async #pollUntil(
    operation: Operation,
    url: string,
    states: readonly string[],
    reason: "challenge" | "other",
  ): Promise<{ readonly status: string; readonly body: string }> {
    for (;;) {
      const { status, error, challenges, response } = await this.#readStatus(operation, url);
      if (states.includes(status)) return { status, body: response.body };
      if (!["pending", "processing", "ready"].includes(status)) {
        const problem = [error, ...challenges.map((challenge) => challenge.error)].find(Boolean);
        const failure = problemToError(operation.tried, problem, `the server reports the status ${status}`, { reason });
        throw new InvalidStatusError(failure.tried, failure.reason ?? "", failure.details);
      }
      const waitMs = Math.max(POLL_MS, this.#session.retryAfter(response) ?? 0);
      if (!(await this.#session.pause(operation, waitMs))) throw timedOut(operation, waitMs);
    }
  }

  async #readStatus(operation: Operation, url: string): Promise<StatusReply & { readonly response: AcmeResponse }> {
    const response = await this.#session.post(operation, url, undefined);
    return { ...validateJson(statusReply, response.body, malformedReplyError), response };
  }
}

/** An order or authorization has failed permanently. */
class InvalidStatusError extends AcmeError {}

function timedOut({ tried }: Operation, waitMs: number): AcmeError {
  return new AcmeError(tried, "the ACME server is still processing the order", { reason: "unavailable", waitMs });
}
