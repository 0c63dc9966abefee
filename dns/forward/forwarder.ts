import type { Cancel } from "../../lib/clock.ts";
import { formatEndpoint } from "../../lib/endpoint.ts";
import { every } from "../../lib/every.ts";
import { Histogram } from "../../lib/histogram.ts";
import type { Log } from "../../lib/log.ts";
import type { Services } from "../../lib/services.ts";
import { EXTENDED_ERROR, FLAG, RCODE, TYPE } from "../codes.ts";
import type { Endpoint } from "../endpoint.ts";
import type { Query } from "../message.ts";
import type { Name } from "../name.ts";
import { type ExtendedError, emptyReply, type Reply } from "../reply.ts";
import { maxResponseBytes, type Transport } from "../respond.ts";
import { type Answer, capTtls, type RelayOptions, relay } from "./answer.ts";
import { AnswerCache, type AnswerTable, type CacheHit, type CacheStatus } from "./cache.ts";
import { FailureCache } from "./failures.ts";
import type { UpstreamNetwork } from "./network.ts";
import { Probes } from "./probe.ts";
import { type Question, questionKey, toQuestion } from "./question.ts";
import { type ForwardZone, Routes, rejectSelfForwarding } from "./route.ts";
import { Upstream, type UpstreamStatus } from "./upstream.ts";
import { type QueryOutcome, queryUpstreams } from "./upstream-query.ts";

/** The forwarder interface that the server depends on. */
export interface Forwarding {
  /** Resolves an external name. Returns an encoded message or a reply to encode. Never rejects. */
  forward(query: Query, transport: Transport): Promise<Uint8Array | Reply>;
  /** Mirrors cached responses to the workers' table. Call before the first query. */
  publishTo(table: AnswerTable): void;
}

/** Default query timeout. It is shorter than the 2 s after which the fastest client resolvers retry. */
const DEADLINE_MS = 1800;
/** How long to wait for upstreams before serving a stale response. */
const STALE_AFTER_MS = 700;
/** TTL of a stale response, in seconds (RFC 8767 section 4). */
const STALE_TTL = 30;
/** Minimum interval between warnings about the same upstream. */
const LOG_GAP_MS = 1000;
/** Seconds between probes of healthy upstreams. */
const PROBE_INTERVAL_SECONDS = 30;
/** Seconds between probes of an upstream that may be faulty. The interval exceeds the probe timeout. */
const FAULT_PROBE_INTERVAL_SECONDS = 3;
/** Maximum number of distinct queries in flight. */
const MAX_IN_FLIGHT = 1000;

export interface ForwarderOptions extends Pick<Services, "log" | "clock" | "random"> {
  /** Upstreams by zone. The root zone (an empty name) is the default. */
  readonly zones: readonly ForwardZone[];
  /**
   * This server's endpoints, with wildcard addresses expanded. An upstream that equals one of these endpoints is
   * rejected.
   */
  readonly own: readonly Endpoint[];
  /** Cache capacity. 0 disables the cache. */
  readonly cacheBytes: number;
  readonly network: UpstreamNetwork;
  /** How long to wait for upstreams before failing a query. */
  readonly deadlineMs?: number;
}

/** Histogram bucket bounds in seconds, matching DC/OS. */
const LATENCY_BUCKETS = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5];

/** Response times and failure count for a forward zone. */
export interface ZoneTimes {
  readonly durations: Histogram;
  failures: number;
}

/** Forwarder statistics for status output and metrics. */
export interface ForwarderStatus {
  readonly zones: readonly { readonly zone: Name; readonly upstreams: readonly UpstreamStatus[] }[];
  readonly cache: CacheStatus;
  /** Number of queries in flight. The field name is part of the released format. */
  readonly flights: number;
  readonly counters: Readonly<Record<ForwardCounter, number>>;
}

/**
 * The forwarder's counters:
 * - `queries`: client queries that matched a forward zone.
 * - `hits`: cache hits on the main thread.
 * - `asked`: queries that were sent upstream.
 * - `joined`: queries that were merged with an identical query in flight.
 * - `prefetched`: attempts to refresh a cached response before it expired.
 * - `stale`: expired responses that were served from the cache.
 * - `failed`: queries that could not be resolved.
 */
export type ForwardCounter = "queries" | "hits" | "asked" | "joined" | "prefetched" | "stale" | "failed";

/** The forward zone, upstreams and cache state for an external name. */
export interface ForwardExplanation {
  readonly zone: Name;
  readonly upstreams: readonly UpstreamStatus[];
  /** The cached response, if any. The field name is part of the released format. */
  readonly kept:
    | {
        readonly from: string;
        readonly ageSeconds: number;
        readonly lifetimeSeconds: number;
        readonly expired: boolean;
      }
    | undefined;
}

/** Resolves external names through upstream resolvers. */
export class Forwarder implements Forwarding {
  /** Response times by forward zone. The map has one entry for each zone that has been configured. */
  readonly #times = new Map<Name, ZoneTimes>();
  readonly #options: ForwarderOptions;
  readonly #deadlineMs: number;
  readonly #upstreams = new Map<string, Upstream>();
  readonly #probes: Probes;
  readonly #inFlight = new Map<string, Promise<QueryOutcome>>();
  readonly #failures = new FailureCache();
  /** Time of the last warning about each upstream, in milliseconds. */
  readonly #lastWarningAt = new Map<string, number>();
  readonly #counters: Record<ForwardCounter, number> = {
    queries: 0,
    hits: 0,
    asked: 0,
    joined: 0,
    prefetched: 0,
    stale: 0,
    failed: 0,
  };
  /** The upstreams of the zones that are not assumed. */
  #configured: ReadonlySet<string> = new Set();
  #routes: Routes;
  #cache: AnswerCache;
  #cancelTick: Cancel = () => {};
  #tickCount = 0;
  #stopped = false;

  /** Throws a NetError `invalid` for an upstream that is this server itself. */
  constructor(options: ForwarderOptions) {
    this.#options = options;
    this.#deadlineMs = options.deadlineMs ?? DEADLINE_MS;
    this.#cache = new AnswerCache(options.cacheBytes, NO_TABLE);
    const { network, clock, random } = options;
    this.#probes = new Probes({ network, clock, random, onChange: this.#onChange });
    this.#routes = this.#configureRoutes(options.zones);
    this.#startTicking();
  }

  publishTo(table: AnswerTable): void {
    this.#cache = new AnswerCache(this.#options.cacheBytes, table);
  }

  /**
   * Replaces the forward zones and clears the cache. Remaining upstreams keep their health statistics. If an upstream
   * is this server itself, throws a NetError `invalid` and changes nothing.
   */
  setZones(zones: readonly ForwardZone[]): void {
    if (JSON.stringify(comparableZones(zones)) === JSON.stringify(comparableZones(this.#routes.zones()))) return;
    this.#routes = this.#configureRoutes(zones);
    this.#cache.clear();
    this.#failures.clear();
  }

  async forward(query: Query, transport: Transport): Promise<Uint8Array | Reply> {
    const { clock } = this.#options;
    const startedAt = clock.monotonic();
    const reply = await this.#answer(query, transport);
    const times = this.#times.get(this.#routes.routeOf(query.name)?.zone ?? "");
    times?.durations.observe((clock.monotonic() - startedAt) / 1000);
    if (times !== undefined && replyRcode(reply) === RCODE.SERVFAIL) times.failures += 1;
    return reply;
  }

  /** Returns response times and failure counts by zone. */
  times(): ReadonlyMap<Name, ZoneTimes> {
    return this.#times;
  }

  async #answer(query: Query, transport: Transport): Promise<Uint8Array | Reply> {
    const refusal = this.#checkForwardable(query, transport);
    if (refusal !== undefined) return refusal;
    const route = this.#routes.routeOf(query.name);
    if (route === undefined)
      return buildRefusedReply(EXTENDED_ERROR.NOT_AUTHORITATIVE, "no upstream is configured for this name");
    this.#counters.queries++;
    const question = toQuestion(query);
    const cacheHit = this.#cache.get(question, this.#seconds());
    const relayAnswer = (answer: Answer, options: Omit<RelayOptions, "limit">): Uint8Array =>
      relay(query, answer, { limit: maxResponseBytes(query, transport), ...options });
    if (cacheHit !== undefined && !cacheHit.expired) {
      this.#counters.hits++;
      return relayAnswer(cacheHit.cached.answer, { ageSeconds: cacheHit.ageSeconds });
    }
    const result = await this.#queryWithStaleFallback(question, route, cacheHit);
    if (result !== undefined && result !== "busy" && result.outcome === "answer")
      return relayAnswer(result.answer, { ageSeconds: 0 });
    if (cacheHit !== undefined) return relayAnswer(cacheHit.cached.answer, this.#prepareStaleReply(cacheHit));
    this.#counters.failed++;
    if (result === undefined || result === "busy")
      return buildServfailReply(EXTENDED_ERROR.NOT_READY, "too many concurrent queries");
    const error = { code: EXTENDED_ERROR.NO_REACHABLE_AUTHORITY, text: result.said };
    if (result.unwanted === undefined) return emptyReply(RCODE.SERVFAIL, error);
    return relayAnswer(result.unwanted, { ageSeconds: 0, extendedError: result.unwanted.extendedError ?? error });
  }

  status(): ForwarderStatus {
    return {
      zones: this.#routes.zones().map((zone) => ({ zone: zone.zone, upstreams: this.#statusOf(zone) })),
      cache: this.#cache.status(),
      flights: this.#inFlight.size,
      counters: { ...this.#counters },
    };
  }

  /** Describes how a name is forwarded. Returns undefined if it has no upstreams. */
  explain(name: Name, type: number): ForwardExplanation | undefined {
    const route = this.#routes.routeOf(name);
    if (route === undefined) return undefined;
    const question = { name, type, dnssecOk: false, checkingDisabled: false };
    const cacheHit = this.#cache.get(question, this.#seconds());
    const cachedResponse = cacheHit && {
      from: cacheHit.cached.from,
      ageSeconds: cacheHit.ageSeconds,
      lifetimeSeconds: cacheHit.cached.answer.lifetime,
      expired: cacheHit.expired,
    };
    return { zone: route.zone, upstreams: this.#statusOf(route), kept: cachedResponse };
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelTick();
    this.#probes.stop();
  }

  /**
   * Returns the reply for a query that must not be forwarded, or undefined for any other query. Refuses this server's
   * own probes (which indicate a forwarding loop), zone transfers, other meta types and queries without the RD flag. An
   * ANY query over UDP gets a truncated reply, because the full response would be large (RFC 8482).
   */
  #checkForwardable({ name, type, flags }: Query, transport: Transport): Reply | undefined {
    if (this.#probes.detectLoop(name)) return buildRefusedReply(EXTENDED_ERROR.PROHIBITED, "forwarding loop detected");
    if (type === TYPE.OPT || (type >= 128 && type <= 254))
      return buildRefusedReply(EXTENDED_ERROR.NOT_SUPPORTED, "this query type is not forwarded");
    if ((flags & FLAG.RD) === 0)
      return buildRefusedReply(EXTENDED_ERROR.NOT_AUTHORITATIVE, "the query does not request recursion");
    if (type === TYPE.ANY && transport === "udp") return { ...emptyReply(RCODE.NOERROR), truncated: true };
    return undefined;
  }

  /**
   * Queries the upstreams unless a recent failure is cached. If an expired response is cached, returns undefined after
   * a short wait so that the caller can serve that response. If the previous attempt also failed, the wait is skipped.
   */
  async #queryWithStaleFallback(
    question: Question,
    route: ForwardZone,
    cacheHit: CacheHit | undefined,
  ): Promise<QueryOutcome | "busy" | undefined> {
    const key = questionKey(question);
    const recent = this.#failures.recent(key, this.#options.clock.monotonic());
    if (recent !== undefined) return recent;
    const hadFailed = this.#failures.has(key);
    const pendingResult = this.#queryOnce(question, route);
    if (cacheHit === undefined) return await pendingResult;
    if (hadFailed) return undefined;
    const { promise, resolve } = Promise.withResolvers<undefined>();
    const cancel = this.#options.clock.schedule(STALE_AFTER_MS, () => resolve(undefined));
    const first = await Promise.race([pendingResult, promise]);
    cancel();
    return first;
  }

  /** Merges identical concurrent queries into one upstream query. */
  #queryOnce(question: Question, route: ForwardZone): Promise<QueryOutcome> | "busy" {
    const key = questionKey(question);
    const existingQuery = this.#inFlight.get(key);
    if (existingQuery !== undefined) {
      this.#counters.joined++;
      return existingQuery;
    }
    if (this.#inFlight.size >= MAX_IN_FLIGHT || this.#stopped) return "busy";
    this.#counters.asked++;
    const { network, clock, random } = this.#options;
    const newQuery = queryUpstreams(question, this.#upstreamsOf(route), {
      network,
      clock,
      random,
      deadlineMs: this.#deadlineMs,
      onChange: this.#onChange,
    }).then((uncappedResult) => {
      const result = applyTtlCap(uncappedResult, route);
      this.#inFlight.delete(key);
      this.#cacheOutcome(question, route, result);
      return result;
    });
    this.#inFlight.set(key, newQuery);
    return newQuery;
  }

  #cacheOutcome(question: Question, route: ForwardZone, result: QueryOutcome): void {
    const now = this.#seconds();
    const key = questionKey(question);
    if (result.outcome === "failed") {
      this.#failures.add(key, result, this.#options.clock.monotonic());
      this.#options.log.debug("nobody answered", { name: question.name, said: result.said });
      return;
    }
    this.#failures.delete(key);
    // Do not cache the response if the forward zones changed in the meantime.
    if (this.#routes.routeOf(question.name) !== route) return;
    this.#cache.put(question, result.answer, formatEndpoint(result.upstream.endpoint), now);
  }

  #prepareStaleReply({ cached, ageSeconds }: CacheHit): Omit<RelayOptions, "limit"> {
    this.#counters.stale++;
    const code = cached.answer.rcode === RCODE.NXDOMAIN ? EXTENDED_ERROR.STALE_NXDOMAIN : EXTENDED_ERROR.STALE_ANSWER;
    const text = `no upstream answers; cached from ${cached.from} ${ageSeconds} s ago with TTL ${cached.answer.lifetime} s`;
    return { ageSeconds, ttl: STALE_TTL, extendedError: { code, text } };
  }

  #startTicking(): void {
    this.#cancelTick = every(this.#options.clock, 1000, () => {
      for (const question of this.#cache.takeDue(this.#seconds())) {
        const route = this.#routes.routeOf(question.name);
        if (route === undefined) continue;
        this.#counters.prefetched++;
        void this.#queryOnce(question, route);
      }
      this.#tickCount += 1;
      if (this.#tickCount % PROBE_INTERVAL_SECONDS === 0) this.#probeHealthy();
      if (this.#tickCount % FAULT_PROBE_INTERVAL_SECONDS === 0)
        for (const upstream of this.#upstreams.values()) this.#probes.probeFaults(upstream);
    });
  }

  /**
   * Detects idle upstreams that have failed or have started to return addresses for names that do not exist. Upstreams
   * that are already down are probed separately, with backoff.
   */
  #probeHealthy(): void {
    for (const upstream of this.#upstreams.values()) if (!upstream.isDown) this.#probes.probeNow(upstream);
  }

  #configureRoutes(zones: readonly ForwardZone[]): Routes {
    rejectSelfForwarding(zones, this.#options.own);
    const routes = new Routes(zones);
    for (const { zone } of zones) {
      if (!this.#times.has(zone)) this.#times.set(zone, { durations: new Histogram(LATENCY_BUCKETS), failures: 0 });
    }
    this.#configured = new Set(
      zones.flatMap(({ upstreams, assumed }) => (assumed ? [] : upstreams.map(formatEndpoint))),
    );
    const wanted = new Map(zones.flatMap(({ upstreams }) => upstreams.map((each) => [formatEndpoint(each), each])));
    for (const [text, upstream] of this.#upstreams) {
      if (wanted.has(text)) continue;
      this.#probes.forget(upstream);
      this.#upstreams.delete(text);
    }
    for (const [text, endpoint] of wanted) {
      if (this.#upstreams.has(text)) continue;
      const upstream = new Upstream(endpoint);
      this.#upstreams.set(text, upstream);
      this.#probes.probeNow(upstream);
    }
    return routes;
  }

  #upstreamsOf({ upstreams }: ForwardZone): Upstream[] {
    return upstreams.flatMap((endpoint) => this.#upstreams.get(formatEndpoint(endpoint)) ?? []);
  }

  #statusOf(zone: ForwardZone): UpstreamStatus[] {
    const all = this.#upstreamsOf(zone).map((upstream) => upstream.status());
    if (zone.assumed !== true) return all;
    return all.map((status) => (status.answered === 0 ? { ...status, health: "unknown" } : status));
  }

  readonly #onChange = (upstream: Upstream, up: boolean): void => {
    const { upstream: name, lastFailure } = upstream.status();
    const log = this.#selectLogger(upstream);
    if (up) {
      this.#failures.clear();
      log("upstream answers again", { upstream: name });
    } else {
      log("upstream is down", { upstream: name, said: lastFailure });
      if (this.#upstreams.get(name) === upstream && !this.#stopped) this.#probes.scheduleProbe(upstream);
    }
  };

  /** Warns neither about an assumed upstream that may not exist, nor about every change of a flapping one. */
  #selectLogger(upstream: Upstream): Log["warn"] {
    const { log, clock } = this.#options;
    const { upstream: name, answered } = upstream.status();
    const mayNotExist = answered === 0 && !this.#configured.has(name);
    const now = clock.monotonic();
    const isRateLimited = now < (this.#lastWarningAt.get(name) ?? Number.NEGATIVE_INFINITY) + LOG_GAP_MS;
    if (mayNotExist || isRateLimited) return (event, fields) => log.debug(event, fields);
    this.#lastWarningAt.set(name, now);
    return (event, fields) => log.warn(event, fields);
  }

  #seconds(): number {
    return Math.floor(this.#options.clock.monotonic() / 1000);
  }
}

const NO_TABLE: AnswerTable = { putAnswer() {}, removeAnswer() {}, takeUses: () => 0 };

function buildRefusedReply(code: number, text: string): Reply {
  return emptyReply(RCODE.REFUSED, { code, text });
}

function buildServfailReply(code: number, text: string): Reply {
  const error: ExtendedError = { code, text };
  return emptyReply(RCODE.SERVFAIL, error);
}

function applyTtlCap(result: QueryOutcome, { maxTtlSeconds }: ForwardZone): QueryOutcome {
  if (result.outcome !== "answer" || maxTtlSeconds === undefined) return result;
  return { ...result, answer: capTtls(result.answer, maxTtlSeconds) };
}

function comparableZones(zones: readonly ForwardZone[]): unknown {
  return zones.map(({ zone, upstreams }) => [zone, upstreams.map(formatEndpoint)]);
}

function replyRcode(reply: Uint8Array | Reply): number {
  return reply instanceof Uint8Array ? (reply[3] ?? 0) & 0xf : reply.rcode;
}
