import type { Cancel } from "../../lib/clock.ts";
import { formatEndpoint } from "../../lib/endpoint.ts";
import type { Services } from "../../lib/services.ts";
import { formatRcode, RCODE } from "../codes.ts";
import type { Answer } from "./answer.ts";
import { Hedge } from "./hedge.ts";
import type { UpstreamNetwork } from "./network.ts";
import { type QueryFeatures, type Question, type SentQuestion, writeQuestion } from "./question.ts";
import { rankUpstreams, type Upstream, type UpstreamFailure } from "./upstream.ts";
import { validateResponse } from "./validate.ts";

/** The result of an upstream query. A failure includes the first error response, if any, and each upstream's error. */
export type QueryOutcome =
  | { readonly outcome: "answer"; readonly answer: Answer; readonly upstream: Upstream }
  | { readonly outcome: "failed"; readonly unwanted: Answer | undefined; readonly said: string };

export interface QueryOptions extends Pick<Services, "clock" | "random"> {
  readonly network: UpstreamNetwork;
  /** Total timeout, measured from the start of the query. */
  readonly deadlineMs: number;
  /** Called when an upstream goes down or recovers. */
  readonly onChange: (upstream: Upstream, up: boolean) => void;
}

/** Response codes from servers that do not support EDNS (RFC 6891 section 7). */
const NO_EDNS_RCODES: ReadonlySet<number> = new Set([RCODE.FORMERR, RCODE.NOTIMP, RCODE.BADVERS]);

/** Response codes that count as a definitive answer. */
const DEFINITIVE_RCODES: ReadonlySet<number> = new Set([RCODE.NOERROR, RCODE.NXDOMAIN]);

/** An exchange is abandoned as a flood after this many mismatched messages. */
const MAX_MISMATCHED = 100;

/** Queries upstreams until one returns NOERROR or NXDOMAIN. Never rejects. */
export function queryUpstreams(
  question: Question,
  upstreams: readonly Upstream[],
  options: QueryOptions,
): Promise<QueryOutcome> {
  return new UpstreamQuery(question, upstreams, options).begin();
}

class UpstreamQuery {
  readonly #question: Question;
  readonly #options: QueryOptions;
  readonly #hedge: Hedge<Upstream>;
  readonly #deadline: number;
  readonly #result = Promise.withResolvers<QueryOutcome>();
  readonly #errors = new Map<Upstream, string>();
  readonly #upstreams: readonly Upstream[];
  #errorResponse: Answer | undefined;
  #settled = false;
  #cancelTimer: Cancel = () => {};

  constructor(question: Question, upstreams: readonly Upstream[], options: QueryOptions) {
    const { clock, random, deadlineMs } = options;
    const now = clock.monotonic();
    this.#question = question;
    this.#options = options;
    this.#upstreams = upstreams;
    this.#deadline = now + deadlineMs;
    const candidates = rankUpstreams(upstreams, now, random).map((upstream) => ({
      upstream,
      hedgeDelayMs: upstream.hedgeDelayMs(),
    }));
    this.#hedge = new Hedge(candidates, now, this.#deadline);
  }

  begin(): Promise<QueryOutcome> {
    this.#step();
    return this.#result.promise;
  }

  #step(): void {
    if (this.#settled) return;
    const { clock } = this.#options;
    for (;;) {
      const upstream = this.#hedge.due(clock.monotonic());
      if (upstream === undefined) break;
      this.#sendUdp(upstream);
    }
    const now = clock.monotonic();
    if (this.#hedge.isOver(now)) {
      this.#settle({ outcome: "failed", unwanted: this.#errorResponse, said: this.#describeFailures() });
      return;
    }
    this.#cancelTimer();
    this.#cancelTimer = clock.schedule(Math.max(1, this.#hedge.wakeAt() - now), () => this.#step());
  }

  #sendUdp(upstream: Upstream, overrides: Partial<QueryFeatures> = {}): void {
    const { clock, random } = this.#options;
    const features = { ...upstream.featuresAt(clock.monotonic()), ...overrides };
    const sent = writeQuestion(this.#question, features, random);
    this.#exchange(upstream, "udp", sent, (message, latencyMs) => {
      const validation = validateResponse(message, sent, true);
      if (validation.verdict === "unrelated") return false;
      if (validation.verdict === "answer") this.#handleUdpResponse(upstream, features, validation.answer, latencyMs);
      else if (validation.verdict === "garbage") this.#recordFailure(upstream, "garbage", "sent a malformed response");
      else {
        this.#recordSuccess(upstream, latencyMs);
        if (validation.verdict !== "case") upstream.faults.truncated(clock.monotonic());
        if (!this.#settled) this.#sendTcp(upstream, sent, validation.verdict === "case");
      }
      return true;
    });
  }

  /**
   * Retries over TCP, which resists spoofing. `hasCaseMismatch` means that the UDP response changed the question's
   * letter case. If TCP then fails too, case randomization is disabled for the upstream.
   */
  #sendTcp(upstream: Upstream, sent: SentQuestion, hasCaseMismatch: boolean): void {
    const onFailure = hasCaseMismatch ? () => this.#retryLowercase(upstream) : undefined;
    this.#exchange(
      upstream,
      "tcp",
      sent,
      (message, latencyMs) => {
        upstream.faults.tcpAnswered();
        const validation = validateResponse(message, sent, false);
        if (validation.verdict === "answer") this.#handleAnswer(upstream, validation.answer, latencyMs);
        else this.#recordFailure(upstream, "garbage", "sent a malformed response over TCP");
        return true;
      },
      onFailure,
    );
  }

  /** Handles a UDP response. Retries without EDNS or case randomization if either may have caused a failure. */
  #handleUdpResponse(upstream: Upstream, { edns, mixedCase }: QueryFeatures, answer: Answer, latencyMs: number): void {
    const hasRecords = answer.answers > 0;
    if (edns && NO_EDNS_RCODES.has(answer.rcode)) {
      upstream.disableEdns(this.#options.clock.monotonic());
      this.#retry(upstream);
    } else if (mixedCase && !hasRecords && DEFINITIVE_RCODES.has(answer.rcode) && !upstream.hasReadMixedCase) {
      // Retry in lowercase, because some servers match names case-sensitively.
      if (!this.#settled && this.#hedge.countRetry(upstream)) this.#sendUdp(upstream, { mixedCase: false });
      else this.#handleAnswer(upstream, answer, latencyMs);
    } else {
      const now = this.#options.clock.monotonic();
      if (hasRecords && mixedCase) upstream.readMixedCase();
      // The lowercase retry found records that the mixed-case query did not, so the upstream is case-sensitive.
      else if (hasRecords && upstream.featuresAt(now).mixedCase) upstream.disableMixedCase(now);
      this.#handleAnswer(upstream, answer, latencyMs);
    }
  }

  #retryLowercase(upstream: Upstream): void {
    upstream.disableMixedCase(this.#options.clock.monotonic());
    this.#retry(upstream);
  }

  #retry(upstream: Upstream): void {
    if (this.#settled) return;
    if (this.#hedge.countRetry(upstream)) this.#sendUdp(upstream);
    else this.#recordFailure(upstream, "garbage", "sent no usable response");
  }

  /**
   * Runs until `onMessage` accepts a message, the upstream fails or the deadline passes. Continues even after another
   * upstream has answered, so that latency and health are still measured.
   */
  #exchange(
    upstream: Upstream,
    transport: "udp" | "tcp",
    sent: SentQuestion,
    onMessage: (message: Uint8Array, latencyMs: number) => boolean,
    onFailure?: () => void,
  ): void {
    const { clock, network } = this.#options;
    const startedAt = clock.monotonic();
    let mismatched = 0;
    upstream.recordQuery();
    const stop = network[transport](upstream.endpoint, sent.message, {
      message: (bytes) => {
        if (onMessage(bytes, clock.monotonic() - startedAt)) end();
        else if (++mismatched >= MAX_MISMATCHED) fail("garbage", `sent ${mismatched} mismatched responses`);
      },
      failed: (cause) => fail("unreachable", cause),
    });
    // Wait at least 1 ms, because a TCP retry may start after the deadline.
    const cancel = clock.schedule(Math.max(1, this.#deadline - startedAt), () =>
      fail("timeout", `no answer in ${Math.round(this.#deadline - startedAt)} ms`),
    );
    const end = (): void => {
      cancel();
      stop();
    };
    const fail = (reason: UpstreamFailure, cause: string): void => {
      end();
      if (transport === "tcp" && onFailure === undefined) upstream.faults.tcpFailed(cause);
      if (onFailure === undefined) this.#recordFailure(upstream, reason, cause);
      else onFailure();
    };
  }

  #handleAnswer(upstream: Upstream, answer: Answer, latencyMs: number): void {
    const { rcode } = answer;
    if (DEFINITIVE_RCODES.has(rcode)) {
      upstream.faults.resolved("query");
      this.#recordSuccess(upstream, latencyMs);
      this.#settle({ outcome: "answer", answer, upstream });
    } else {
      this.#errorResponse ??= answer;
      upstream.faults.rejected("query", formatRcode(rcode));
      const text = answer.extendedError === undefined ? "" : ` (${answer.extendedError.text})`;
      this.#recordFailure(
        upstream,
        rcode === RCODE.SERVFAIL ? "servfail" : "refused",
        `answered ${formatRcode(rcode)}${text}`,
      );
    }
  }

  #recordSuccess(upstream: Upstream, latencyMs: number): void {
    // Do not use a slow response as the upstream's first latency estimate. Probes measure that upstream instead.
    const trustedMs = upstream.isDoubtful(latencyMs) ? undefined : latencyMs;
    if (upstream.answered(trustedMs)) this.#options.onChange(upstream, true);
  }

  #recordFailure(upstream: Upstream, reason: UpstreamFailure, cause: string): void {
    const { clock, onChange } = this.#options;
    const now = clock.monotonic();
    if (upstream.failed(now, reason, cause)) onChange(upstream, false);
    this.#errors.set(upstream, cause);
    if (this.#settled) return;
    this.#hedge.lost(upstream, now);
    this.#step();
  }

  #settle(result: QueryOutcome): void {
    if (this.#settled) return;
    this.#settled = true;
    this.#cancelTimer();
    this.#result.resolve(result);
  }

  #describeFailures(): string {
    const all = this.#upstreams.map(
      (upstream) =>
        `${formatEndpoint(upstream.endpoint)} ${this.#errors.get(upstream) ?? explainMissingResponse(upstream)}`,
    );
    return all.join("; ");
  }
}

function explainMissingResponse(upstream: Upstream): string {
  return upstream.isLooping ? "has a forwarding loop" : "did not answer in time";
}
