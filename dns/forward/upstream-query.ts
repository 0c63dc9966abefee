import type { Cancel } from "../../lib/clock.ts";
import { formatRcode, RCODE } from "../codes.ts";
import { type Answer, isDefinitive } from "./answer.ts";
import { Exchange, type ExchangeContext, type ExchangeResult } from "./exchange.ts";
import { computeLifetimeMs, type QueryPolicy } from "./policy.ts";
import type { Question } from "./question.ts";
import type { Upstream, UpstreamFailure } from "./upstream.ts";

/**
 * The result of an upstream query. An answer is not cacheable if a working upstream that takes precedence may answer
 * differently next time. A failure includes the first error response, if any, and each upstream's error.
 */
export type QueryOutcome =
  | { readonly outcome: "answer"; readonly answer: Answer; readonly upstream: Upstream; readonly isCacheable: boolean }
  | { readonly outcome: "failed"; readonly unwanted: Answer | undefined; readonly reason: string };

export interface QueryOptions extends ExchangeContext {
  readonly policy: QueryPolicy;
  /** Called while an upstream has sent no response at all, so that a probe can distinguish it from a slow domain. */
  readonly onSilence: (upstream: Upstream) => void;
  /** Receives the outcome, never synchronously. During an outage, provisional failures precede the final outcome. */
  readonly report: (outcome: QueryOutcome, isFinal: boolean) => void;
}

/** The schedule counts in ticks, so that it scales with the host's timeout. A tick is 250 ms by default. */
const TICKS_PER_TIMEOUT = 20;
/** A turn ends slightly early, because musl allows one timeout for all servers together. */
const TICKS_PER_TURN = 18;
/** The ticks of an upstream's first turn at which the query is repeated, in case a datagram was lost. */
const RESEND_TICKS: readonly number[] = [1, 10];
/** The turn of an upstream that is down, beyond its latency. If it has recovered, the name does not leak. */
const DOWN_TURN_MS = 50;
/** Clients wait this long if all upstreams are down. The fastest client resolvers retry after 2 s. */
const OUTAGE_WAIT_MS = 1500;
/** Beyond this number, a new exchange replaces the oldest one. */
export const MAX_SOCKETS_PER_QUERY = 4;

/** The query's progress with one upstream. */
interface Candidate {
  readonly upstream: Upstream;
  turns: number;
  /** Ticks since the start of its first turn. */
  ticks: number;
  /** The upstream's state at the previous tick. */
  responses: number;
  wasDown: boolean;
  /** Set once the upstream has failed or has denied the name. */
  error: { readonly cause: string; readonly isLasting: boolean } | undefined;
}

/** Gives the upstreams one turn after another, in the listed order, until one returns NOERROR or NXDOMAIN. */
export class UpstreamQuery {
  readonly #question: Question;
  readonly #options: QueryOptions;
  readonly #candidates: readonly Candidate[];
  readonly #exchanges = new Set<Exchange>();
  readonly #startedAt: number;
  #current: Candidate | undefined;
  #turnTicks = 0;
  #errorResponse: Answer | undefined;
  #denial: { readonly answer: Answer; readonly upstream: Upstream } | undefined;
  #cancelTimer: Cancel | undefined;

  constructor(question: Question, upstreams: readonly Upstream[], options: QueryOptions) {
    this.#question = question;
    this.#options = options;
    this.#startedAt = options.clock.monotonic();
    this.#candidates = upstreams.map((upstream) => ({
      upstream,
      turns: 0,
      ticks: 0,
      responses: 0,
      wasDown: false,
      error: undefined,
    }));
    this.#startNextTurn();
    this.#scheduleTick();
  }

  cancel(): void {
    this.#cancelTimer?.();
    for (const exchange of this.#exchanges) exchange.close();
  }

  /** Lists the candidates that can still answer. */
  #listRemaining(): Candidate[] {
    return this.#candidates.filter(({ upstream, error }) => error === undefined && !upstream.isLooping);
  }

  #hasUntried(): boolean {
    return this.#listRemaining().some(({ turns }) => turns === 0);
  }

  #startNextTurn(): void {
    let next: Candidate | undefined;
    for (const each of this.#listRemaining())
      if (each.turns < (next?.turns ?? this.#options.policy.attempts)) next = each;
    if (next === undefined) return;
    this.#current = next;
    this.#turnTicks = 0;
    next.turns++;
    next.responses = next.upstream.responseCount;
    next.wasDown = next.upstream.isDown;
    this.#send(next);
  }

  #scheduleTick(): void {
    const { clock, policy } = this.#options;
    const isBrief = this.#current?.upstream.isDown === true && this.#hasUntried();
    const tickMs = policy.timeoutMs / TICKS_PER_TIMEOUT;
    const delayMs = isBrief ? Math.min(tickMs, DOWN_TURN_MS + (this.#current?.upstream.latencyMs ?? 0)) : tickMs;
    this.#cancelTimer?.();
    this.#cancelTimer = clock.schedule(this.#current === undefined ? 0 : delayMs, () => this.#tick());
  }

  #tick(): void {
    const { clock, policy, report } = this.#options;
    const elapsedMs = clock.monotonic() - this.#startedAt;
    if (this.#isExhausted() || elapsedMs >= computeLifetimeMs(policy, this.#candidates.length)) {
      this.#giveUp();
      return;
    }
    const remaining = this.#listRemaining();
    for (const candidate of remaining) if (candidate.turns > 0) this.#followUp(candidate);
    const canYield = policy.rotates === true || this.#current?.upstream.isDown === true;
    if (++this.#turnTicks >= TICKS_PER_TURN || (canYield && this.#hasUntried())) this.#startNextTurn();
    this.#scheduleTick();
    if (elapsedMs >= OUTAGE_WAIT_MS && remaining.every(({ upstream }) => upstream.isDown))
      report(this.#buildFailure(), false);
  }

  #followUp(candidate: Candidate): void {
    const { upstream, wasDown, responses } = candidate;
    candidate.ticks++;
    candidate.wasDown = upstream.isDown;
    candidate.responses = upstream.responseCount;
    if (candidate.ticks === TICKS_PER_TURN) upstream.failed("timeout", "did not answer in time", "name");
    if (upstream.isDown) return;
    if (wasDown || RESEND_TICKS.includes(candidate.ticks)) this.#send(candidate);
    if (upstream.responseCount === responses) this.#options.onSilence(upstream);
  }

  #send(candidate: Candidate): void {
    for (const oldest of this.#exchanges) {
      if (this.#exchanges.size < MAX_SOCKETS_PER_QUERY) break;
      this.#close(oldest);
    }
    const onResult = (result: ExchangeResult): void => {
      if ("answer" in result) this.#handleAnswer(candidate, result.answer, result.latencyMs);
      else {
        candidate.upstream.failed(result.reason, result.cause, "server");
        this.#exclude(candidate, result.cause, false);
      }
    };
    this.#exchanges.add(new Exchange(candidate.upstream, this.#question, this.#options, onResult));
  }

  #close(exchange: Exchange): void {
    exchange.close();
    this.#exchanges.delete(exchange);
  }

  #handleAnswer(candidate: Candidate, answer: Answer, latencyMs: number): void {
    const { upstream } = candidate;
    const { rcode, extendedError } = answer;
    if (!isDefinitive(answer)) {
      const reason: UpstreamFailure = rcode === RCODE.SERVFAIL ? "servfail" : "refused";
      const cause = `answered ${formatRcode(rcode)}${extendedError === undefined ? "" : ` (${extendedError.text})`}`;
      this.#errorResponse ??= answer;
      upstream.faults.rejected("query", formatRcode(rcode));
      upstream.failed(reason, cause, "name");
      this.#exclude(candidate, cause, rcode === RCODE.REFUSED);
      return;
    }
    upstream.faults.resolved("query");
    upstream.answered(upstream.isTypical(latencyMs) ? latencyMs : undefined, this.#options.clock.monotonic());
    if (rcode === RCODE.NXDOMAIN && this.#options.policy.mergesNames === true) {
      this.#denial ??= { answer, upstream };
      this.#exclude(candidate, "answered NXDOMAIN", true);
    } else {
      const isCacheable = this.#areRuledOut(this.#candidates.slice(0, this.#candidates.indexOf(candidate)));
      this.#finish({ outcome: "answer", answer, upstream, isCacheable });
    }
  }

  #areRuledOut(candidates: readonly Candidate[]): boolean {
    return (
      this.#options.policy.rotates === true ||
      candidates.every(({ upstream, error }) => upstream.isDown || error?.isLasting)
    );
  }

  #exclude(candidate: Candidate, cause: string, isLasting: boolean): void {
    candidate.error = { cause, isLasting };
    for (const exchange of this.#exchanges) if (exchange.upstream === candidate.upstream) this.#close(exchange);
    if (this.#isExhausted()) this.#giveUp();
    else if (candidate === this.#current) {
      this.#startNextTurn();
      this.#scheduleTick();
    }
  }

  #isExhausted(): boolean {
    return this.#listRemaining().every(({ upstream }) => upstream.isDown && this.#denial !== undefined);
  }

  #giveUp(): void {
    const isCacheable = this.#areRuledOut(this.#candidates);
    this.#finish(
      this.#denial === undefined ? this.#buildFailure() : { outcome: "answer", ...this.#denial, isCacheable },
    );
  }

  #finish(outcome: QueryOutcome): void {
    this.cancel();
    this.#options.report(outcome, true);
  }

  #buildFailure(): QueryOutcome {
    const causes = this.#candidates.map(
      ({ upstream, error }) =>
        `${upstream.name} ${error?.cause ?? (upstream.isLooping ? "has a forwarding loop" : "did not answer in time")}`,
    );
    return { outcome: "failed", unwanted: this.#errorResponse, reason: causes.join("; ") };
  }
}
