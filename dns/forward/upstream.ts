import { backoffMs } from "../../lib/backoff.ts";
import { formatEndpoint } from "../../lib/endpoint.ts";
import type { Endpoint } from "../endpoint.ts";
import type { QueryFeatures } from "./question.ts";
import { type UpstreamFaultStatus, UpstreamFaults } from "./upstream-faults.ts";

/** Number of consecutive failures after which an upstream is marked down. */
const DOWN_AFTER = 3;
/** Initial and maximum interval between probes of a failed upstream that has never answered, and may not exist. */
const PROBE_BACKOFF_MS = { first: 1000, max: 30_000 } as const;
/** The same for an outage. Without client queries, only a probe can clear the finding. */
const OUTAGE_BACKOFF_MS = { first: 1000, max: 5000 } as const;
/** Half-life of the failure penalty. */
const HALF_LIFE_MS = 10_000;
/** Penalty added to the expected latency for each failure. */
const FAILURE_PENALTY_MS = 200;
/** How long EDNS or case randomization stays disabled for an upstream that does not support it. */
const FEATURE_DISABLE_MS = 900_000;
/** Assumed latency before the first response. */
const INITIAL_LATENCY_MS = 50;
/**
 * A first response that is slower than this limit is not used as the latency estimate. The delay may come from the
 * agent's own event loop, which is busy during start-up.
 */
const MAX_TRUSTED_FIRST_LATENCY_MS = 200;
/** Bounds on the delay before a hedged request goes to the next upstream. */
const HEDGE_DELAY_MS = { min: 15, max: 400 } as const;

/** Upstream statistics for status output and metrics. */
export interface UpstreamStatus extends UpstreamFaultStatus {
  /** The upstream's address and port. */
  readonly upstream: string;
  /** `loop` means that the upstream forwards queries back to this server. */
  readonly health: "good" | "down" | "loop" | "unknown";
  /** Smoothed latency, or undefined before the first response. */
  readonly latencyMs: number | undefined;
  /** Number of queries sent. The name is part of the released format. */
  readonly asked: number;
  readonly answered: number;
  /** Failure counts by {@link UpstreamFailure}. */
  readonly failures: Readonly<Record<string, number>>;
  /** The most recent error message. */
  readonly lastFailure: string | undefined;
  /** True if the upstream hijacks NXDOMAIN responses. The name is part of the released format. */
  readonly invents: boolean;
}

/** Failure reasons. The set is fixed because the values are metric labels. */
export type UpstreamFailure = "timeout" | "unreachable" | "garbage" | "servfail" | "refused" | "loop";

/**
 * Tracks an upstream's health and latency. The failure penalty decays over time, and one successful response clears it.
 * Callers pass the monotonic time in milliseconds.
 */
export class Upstream {
  readonly endpoint: Endpoint;
  readonly faults = new UpstreamFaults();
  #smoothedLatencyMs: number | undefined;
  #deviation = 0;
  #penalty = 0;
  #penaltyAt = 0;
  #consecutiveFailures = 0;
  #looping = false;
  #probesSinceResponse = 0;
  #queryCount = 0;
  #responseCount = 0;
  readonly #failures = new Map<UpstreamFailure, number>();
  #lastFailure: string | undefined;
  #hijacksNxdomain = false;
  #ednsDisabledUntil = Number.NEGATIVE_INFINITY;
  #mixedCaseDisabledUntil = Number.NEGATIVE_INFINITY;
  #supportsMixedCase = false;

  constructor(endpoint: Endpoint) {
    this.endpoint = endpoint;
  }

  recordQuery(): void {
    this.#queryCount++;
  }

  /** Returns true if this latency must be confirmed before it becomes the first estimate. */
  isDoubtful(latencyMs: number): boolean {
    return this.#smoothedLatencyMs === undefined && latencyMs > MAX_TRUSTED_FIRST_LATENCY_MS;
  }

  /** Records a response and its latency, if known. Returns true if the upstream just recovered. */
  answered(latencyMs: number | undefined): boolean {
    this.#responseCount++;
    if (latencyMs !== undefined) this.#updateLatency(latencyMs);
    const recovered = this.isDown;
    this.#consecutiveFailures = 0;
    this.#penalty = 0;
    this.#looping = false;
    this.#probesSinceResponse = 0;
    return recovered;
  }

  /** Smooths the latency as in RFC 6298 section 2. */
  #updateLatency(latencyMs: number): void {
    if (this.#smoothedLatencyMs === undefined) {
      this.#smoothedLatencyMs = latencyMs;
      this.#deviation = latencyMs / 2;
    } else {
      this.#deviation += (Math.abs(latencyMs - this.#smoothedLatencyMs) - this.#deviation) / 4;
      this.#smoothedLatencyMs += (latencyMs - this.#smoothedLatencyMs) / 8;
    }
  }

  /**
   * Records a failure. Returns true if the upstream just went down. SERVFAIL and REFUSED responses prove that the
   * upstream is reachable, so they only lower its priority.
   */
  failed(now: number, reason: UpstreamFailure, cause: string): boolean {
    const wasDown = this.isDown;
    this.#failures.set(reason, (this.#failures.get(reason) ?? 0) + 1);
    this.#lastFailure = cause;
    this.#penalty = this.#computePenalty(now) + 1;
    this.#penaltyAt = now;
    if (reason === "loop") this.#looping = true;
    if (reason !== "servfail" && reason !== "refused") this.#consecutiveFailures++;
    return !wasDown && this.isDown;
  }

  /** Returns the query features currently enabled for this upstream. */
  featuresAt(now: number): QueryFeatures {
    return { edns: now >= this.#ednsDisabledUntil, mixedCase: now >= this.#mixedCaseDisabledUntil };
  }

  /** Disables EDNS (RFC 6891 section 7) for a limited time, because the upstream may be upgraded later. */
  disableEdns(now: number): void {
    this.#ednsDisabledUntil = now + FEATURE_DISABLE_MS;
  }

  /** True once a mixed-case query has succeeded. Until then, NXDOMAIN may be caused by case-sensitive matching. */
  get hasReadMixedCase(): boolean {
    return this.#supportsMixedCase;
  }

  /** Records that a mixed-case query succeeded. */
  readMixedCase(): void {
    this.#supportsMixedCase = true;
  }

  /** Temporarily disables case randomization for an upstream that is case-sensitive or does not preserve case. */
  disableMixedCase(now: number): void {
    this.#mixedCaseDisabledUntil = now + FEATURE_DISABLE_MS;
    this.#supportsMixedCase = false;
  }

  get isDown(): boolean {
    return this.#looping || this.#consecutiveFailures >= DOWN_AFTER;
  }

  /** Records whether the upstream returned records for a nonexistent name. */
  recordHijacking(hijacksNxdomain: boolean): void {
    this.#hijacksNxdomain = hijacksNxdomain;
  }

  /** True while the upstream forwards queries back to this server. */
  get isLooping(): boolean {
    return this.#looping;
  }

  /** Returns the delay before the next probe and doubles the backoff. */
  nextProbeMs(): number {
    return backoffMs(this.#responseCount === 0 ? PROBE_BACKOFF_MS : OUTAGE_BACKOFF_MS, ++this.#probesSinceResponse);
  }

  /** Returns the ranking cost: expected latency plus the failure penalty, in milliseconds. */
  costAt(now: number): number {
    return (this.#smoothedLatencyMs ?? INITIAL_LATENCY_MS) + this.#computePenalty(now) * FAILURE_PENALTY_MS;
  }

  /** Returns the hedge delay, within which nearly all of this upstream's responses arrive. */
  hedgeDelayMs(): number {
    const delayMs = (this.#smoothedLatencyMs ?? INITIAL_LATENCY_MS) + 4 * this.#deviation;
    return Math.min(HEDGE_DELAY_MS.max, Math.max(HEDGE_DELAY_MS.min, delayMs));
  }

  status(): UpstreamStatus {
    const known = this.#responseCount + this.#consecutiveFailures > 0;
    return {
      upstream: formatEndpoint(this.endpoint),
      health: this.#looping ? "loop" : this.isDown ? "down" : known ? "good" : "unknown",
      latencyMs: this.#smoothedLatencyMs,
      asked: this.#queryCount,
      answered: this.#responseCount,
      failures: Object.fromEntries(this.#failures),
      lastFailure: this.#lastFailure,
      invents: this.#hijacksNxdomain,
      ...this.faults.status(),
    };
  }

  #computePenalty(now: number): number {
    return this.#penalty * 2 ** ((this.#penaltyAt - now) / HALF_LIFE_MS);
  }
}

/**
 * Sorts upstreams by cost, with failed ones last and looping ones excluded. Occasionally promotes another healthy
 * upstream to keep its latency estimate current. `random` returns a number in [0, 1).
 */
export function rankUpstreams(upstreams: readonly Upstream[], now: number, random: () => number): readonly Upstream[] {
  const costs = new Map(upstreams.map((each) => [each, each.costAt(now) + random()]));
  const order = upstreams
    .filter(({ isLooping }) => !isLooping)
    .sort((a, b) => Number(a.isDown) - Number(b.isDown) || (costs.get(a) ?? 0) - (costs.get(b) ?? 0));
  const up = order.filter(({ isDown }) => !isDown).length;
  if (up > 1 && random() < EXPLORATION_RATE) {
    const [chosen] = order.splice(1 + Math.floor(random() * (up - 1)), 1);
    if (chosen !== undefined) order.unshift(chosen);
  }
  return order;
}

/** Fraction of queries that start with an upstream other than the best. */
const EXPLORATION_RATE = 0.02;
