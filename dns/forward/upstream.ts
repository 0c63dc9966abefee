import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { backoffMs } from "../../lib/scheduling/backoff.ts";
import type { Endpoint } from "../endpoint.ts";
import type { Transport } from "../respond.ts";
import { DEFAULT_POLICY, type QueryPolicy } from "./policy.ts";
import type { QueryFeatures } from "./question.ts";
import { type UpstreamFaultStatus, UpstreamFaults } from "./upstream-faults.ts";

/** Number of consecutive failures after which an upstream is marked down. */
export const DOWN_AFTER = 3;
/** Initial and maximum interval between probes of a failed upstream that has never answered, and may not exist. */
const PROBE_BACKOFF_MS = { first: 1000, max: 30_000 } as const;
/** The same for an outage. Without client queries, only a probe can clear the finding. */
const OUTAGE_BACKOFF_MS = { first: 1000, max: 5000 } as const;
/** How long EDNS or case randomization stays disabled for an upstream that does not support it. */
const FEATURE_DISABLE_MS = 900_000;
/**
 * A first response that is slower than this limit is not used as the latency estimate. The delay may come from the
 * agent's own event loop, which is busy during start-up.
 */
const MAX_TRUSTED_FIRST_LATENCY_MS = 200;
/** A response that takes this much longer than usual indicates a slow domain or a pause, not a slow upstream. */
const OUTLIER_MS = 2000;
/** How long a node's previous DNS process can keep answering for a server that the node no longer announces. */
const RETIREMENT_MS = 25_000;

/** Upstream statistics for status output and metrics. */
export interface UpstreamStatus extends UpstreamFaultStatus {
  /** The upstream's address and port. */
  readonly upstream: string;
  /** `loop` means that the upstream forwards queries back to this server. */
  readonly health: "good" | "down" | "loop" | "unknown";
  /** Smoothed latency, or undefined before the first response. */
  readonly latencyMs: number | undefined;
  /** Number of queries sent. The name is part of the API. */
  readonly asked: number;
  readonly answered: number;
  /** Failure counts by {@link UpstreamFailure}. */
  readonly failures: Readonly<Record<string, number>>;
  /** The most recent error message. */
  readonly lastFailure: string | undefined;
  /** True if the upstream hijacks NXDOMAIN responses. The name is part of the API. */
  readonly invents: boolean;
  /** If the upstream is systemd-resolved, the endpoints to which it forwards. */
  readonly forwardsTo?: readonly string[];
}

/** Failure reasons. The set is fixed because the values are metric labels. */
export type UpstreamFailure = "timeout" | "unreachable" | "garbage" | "servfail" | "refused" | "loop";

/** Tracks an upstream's health and latency. Callers pass the monotonic time in milliseconds. */
export class Upstream {
  readonly endpoint: Endpoint;
  readonly name: string;
  readonly faults = new UpstreamFaults();
  /** The policy of a zone that uses this upstream. */
  policy: QueryPolicy = DEFAULT_POLICY;
  readonly #onChange: (upstream: Upstream) => void;
  #smoothedLatencyMs: number | undefined;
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
  #supportsEdns = false;
  #lastResponseAt = Number.NEGATIVE_INFINITY;
  #unannouncedSince: number | undefined;

  /** `onChange` is called when the upstream goes down, starts to loop or recovers. */
  constructor(endpoint: Endpoint, onChange: (upstream: Upstream) => void = () => {}) {
    this.endpoint = endpoint;
    this.name = formatEndpoint(endpoint);
    this.#onChange = onChange;
  }

  get transport(): Transport {
    return this.policy.usesTcp === true ? "tcp" : "udp";
  }

  get latencyMs(): number | undefined {
    return this.#smoothedLatencyMs;
  }

  get responseCount(): number {
    return this.#responseCount;
  }

  /** True if the upstream has never responded, or if it has stopped like a server that was turned off. */
  get mayNotExist(): boolean {
    if (this.#responseCount === 0) return true;
    const since = this.#unannouncedSince;
    return this.isDown && since !== undefined && this.#lastResponseAt < since + RETIREMENT_MS;
  }

  setUnannounced(isUnannounced: boolean, now: number): void {
    this.#unannouncedSince = isUnannounced ? (this.#unannouncedSince ?? now) : undefined;
  }

  recordQuery(): void {
    this.#queryCount++;
  }

  /** Returns true if this latency must be confirmed before it becomes the first estimate. */
  isDoubtful(latencyMs: number): boolean {
    return this.#smoothedLatencyMs === undefined && latencyMs > MAX_TRUSTED_FIRST_LATENCY_MS;
  }

  /** Returns true if the response to a client's query is a fair sample. Otherwise, only probes measure the upstream. */
  isTypical(latencyMs: number): boolean {
    return !this.isDoubtful(latencyMs) && latencyMs < (this.#smoothedLatencyMs ?? 0) + OUTLIER_MS;
  }

  /** Records a response and its latency, if known. The latency is smoothed as in RFC 6298 section 2. */
  answered(latencyMs: number | undefined, now: number): void {
    const wasDown = this.isDown;
    this.#responseCount++;
    this.#lastResponseAt = now;
    if (latencyMs !== undefined) {
      const usualMs = this.#smoothedLatencyMs ?? latencyMs;
      this.#smoothedLatencyMs = usualMs + Math.min(latencyMs - usualMs, OUTLIER_MS) / 8;
    }
    this.#consecutiveFailures = 0;
    this.#looping = false;
    this.#probesSinceResponse = 0;
    if (wasDown) this.#onChange(this);
  }

  /** Records a failure. One that may concern only the queried name does not affect the upstream's health. */
  failed(reason: UpstreamFailure, cause: string, subject: "name" | "server"): void {
    const [wasDown, wasLooping] = [this.isDown, this.#looping];
    this.#failures.set(reason, (this.#failures.get(reason) ?? 0) + 1);
    if (subject === "server" || !wasDown) this.#lastFailure = cause;
    if (reason === "loop") this.#looping = true;
    if (subject === "server") this.#consecutiveFailures++;
    if (wasDown !== this.isDown || wasLooping !== this.#looping) this.#onChange(this);
  }

  /** Returns the query features currently enabled for this upstream. */
  featuresAt(now: number): QueryFeatures {
    return { edns: now >= this.#ednsDisabledUntil, mixedCase: now >= this.#mixedCaseDisabledUntil };
  }

  /** Disables EDNS (RFC 6891 section 7) for a limited time, because the upstream may be upgraded later. */
  disableEdns(now: number): void {
    if (!this.#supportsEdns) this.#ednsDisabledUntil = now + FEATURE_DISABLE_MS;
  }

  /** Records that a query with EDNS succeeded. From then on, an error affects only its own query. */
  confirmEdns(): void {
    this.#supportsEdns = true;
    this.#ednsDisabledUntil = Number.NEGATIVE_INFINITY;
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

  /**
   * The time after which a probe counts as lost. Three losses leave a client time for the next upstream, but take
   * longer than this upstream's usual response.
   */
  get probeTimeoutMs(): number {
    return Math.round(Math.max(this.policy.timeoutMs / 5, (this.#smoothedLatencyMs ?? 0) / 2));
  }

  status(): UpstreamStatus {
    const known = this.#responseCount + this.#consecutiveFailures > 0;
    return {
      upstream: this.name,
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
}
