import type { Cancel } from "../../lib/clock.ts";
import type { Services } from "../../lib/services.ts";
import { RCODE } from "../codes.ts";
import { type Answer, isDefinitive } from "./answer.ts";
import type { UpstreamNetwork } from "./network.ts";
import { type QueryFeatures, type Question, writeQuestion } from "./question.ts";
import type { Upstream, UpstreamFailure } from "./upstream.ts";
import { validateResponse } from "./validate.ts";

/** Response codes from servers that do not support EDNS (RFC 6891 section 7). */
const NO_EDNS_RCODES: ReadonlySet<number> = new Set([RCODE.FORMERR, RCODE.NOTIMP, RCODE.BADVERS]);
/** An exchange is abandoned as a flood after this many mismatched messages. */
const MAX_MISMATCHED = 100;
/** A case mismatch is retried in lowercase if TCP takes longer, because a firewall may drop TCP. */
const CASE_CHECK_MS = 1000;

export interface ExchangeContext extends Pick<Services, "clock" | "random"> {
  readonly network: UpstreamNetwork;
}

export type ExchangeResult =
  | { readonly answer: Answer; readonly latencyMs: number }
  | { readonly reason: UpstreamFailure; readonly cause: string };

/**
 * Sends one question to one upstream, and repeats it over TCP, without EDNS or in lowercase if the response requires
 * that. It holds one socket at a time, and has no timeout.
 */
export class Exchange {
  readonly upstream: Upstream;
  readonly #question: Question;
  readonly #context: ExchangeContext;
  readonly #onResult: (result: ExchangeResult) => void;
  readonly #initial: QueryFeatures;
  #close: Cancel | undefined;
  #cancelCaseCheck: Cancel | undefined;

  constructor(
    upstream: Upstream,
    question: Question,
    context: ExchangeContext,
    onResult: (result: ExchangeResult) => void,
  ) {
    this.upstream = upstream;
    this.#question = question;
    this.#context = context;
    this.#onResult = onResult;
    const { edns, mixedCase } = upstream.featuresAt(context.clock.monotonic());
    this.#initial = { edns: edns || question.dnssecOk, mixedCase };
    this.#send(this.#initial);
  }

  close(): void {
    this.#close?.();
    this.#cancelCaseCheck?.();
    this.#close = undefined;
    this.#cancelCaseCheck = undefined;
  }

  #send(features: QueryFeatures, transport = this.upstream.transport): void {
    const { upstream } = this;
    const { clock, network, random } = this.#context;
    const sent = writeQuestion(this.#question, features, random);
    const startedAt = clock.monotonic();
    let mismatched = 0;
    this.close();
    upstream.recordQuery();
    this.#close = network[transport](upstream.endpoint, sent.message, {
      message: (bytes) => {
        const validation = validateResponse(bytes, sent, transport === "udp");
        const { verdict } = validation;
        if (transport === "tcp") upstream.faults.tcpAnswered();
        if (verdict === "answer") this.#handleAnswer(features, validation.answer, clock.monotonic() - startedAt);
        else if (transport === "tcp") this.#fail("garbage", "sent a malformed response over TCP");
        else if (verdict === "garbage") this.#fail("garbage", "sent a malformed response");
        else if (verdict !== "unrelated") this.#retryOverTcp(features, verdict === "case");
        else if (++mismatched >= MAX_MISMATCHED) this.#fail("garbage", `sent ${mismatched} mismatched responses`);
      },
      failed: (cause) => {
        if (this.#cancelCaseCheck !== undefined) return this.#abandonMixedCase(features);
        if (transport === "tcp") upstream.faults.tcpFailed(cause);
        this.#fail("unreachable", cause);
      },
    });
  }

  /** TCP resists spoofing, so it can confirm a response that changed the question's letter case. */
  #retryOverTcp(features: QueryFeatures, hasCaseMismatch: boolean): void {
    const { clock } = this.#context;
    this.upstream.answered(undefined, clock.monotonic());
    this.#send(features, "tcp");
    if (!hasCaseMismatch) this.upstream.faults.truncated(clock.monotonic());
    else if (features.mixedCase)
      this.#cancelCaseCheck = clock.schedule(CASE_CHECK_MS, () => this.#abandonMixedCase(features));
  }

  #abandonMixedCase(features: QueryFeatures): void {
    this.upstream.disableMixedCase(this.#context.clock.monotonic());
    this.#send({ ...features, mixedCase: false });
  }

  #handleAnswer(features: QueryFeatures, answer: Answer, latencyMs: number): void {
    const { edns, mixedCase } = features;
    // Some servers match names case-sensitively. A slow denial would time out if it were requested twice.
    const isDoubtfulDenial =
      mixedCase &&
      answer.answers === 0 &&
      !this.upstream.hasReadMixedCase &&
      latencyMs < this.upstream.policy.timeoutMs / 5;
    if (edns && NO_EDNS_RCODES.has(answer.rcode)) this.#send({ edns: false, mixedCase });
    else if (isDefinitive(answer) && isDoubtfulDenial) this.#send({ edns, mixedCase: false });
    else {
      if (isDefinitive(answer)) this.#learnFeatures(features, answer);
      this.close();
      this.#onResult({ answer, latencyMs });
    }
  }

  /** Disables a feature only if omitting it has helped. The error may have concerned the name or the type instead. */
  #learnFeatures({ edns, mixedCase }: QueryFeatures, { answers }: Answer): void {
    const { upstream } = this;
    const { clock } = this.#context;
    if (edns) upstream.confirmEdns();
    else if (this.#initial.edns) upstream.disableEdns(clock.monotonic());
    if (answers === 0) return;
    if (mixedCase) upstream.readMixedCase();
    else if (this.#initial.mixedCase) upstream.disableMixedCase(clock.monotonic());
  }

  #fail(reason: UpstreamFailure, cause: string): void {
    this.close();
    this.#onResult({ reason, cause });
  }
}
