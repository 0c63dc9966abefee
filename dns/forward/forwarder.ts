import type { Cancel } from "../../lib/clock.ts";
import { Histogram } from "../../lib/collections/histogram.ts";
import type { Log } from "../../lib/log.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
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
import { type ClientKey, PendingQueries, type PendingResult } from "./pending.ts";
import { DEFAULT_POLICY, type QueryPolicy } from "./policy.ts";
import { Probes, type ProbeVerdict } from "./probe.ts";
import { type Question, questionKey, toQuestion } from "./question.ts";
import { type ForwardZone, Routes, rejectSelfForwarding } from "./route.ts";
import { Upstream, type UpstreamStatus } from "./upstream.ts";
import { type QueryOutcome, UpstreamQuery } from "./upstream-query.ts";

/** Returns the client whose budget a query uses. It is not called for a cached response. */
export type IdentifyClient = () => ClientKey;
/** The client of prefetches and of the agent's own lookups. */
const identifySelf: IdentifyClient = () => "";

/** The forwarder interface that the server depends on. */
export interface Forwarding {
  /** Resolves an external name. Returns an encoded message or a reply to encode. Never rejects. */
  forward(query: Query, transport: Transport, identify?: IdentifyClient): Promise<Uint8Array | Reply>;
  /** Mirrors cached responses to the workers' table. Call before the first query. */
  publishTo(table: AnswerTable): void;
}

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
}

/** Histogram bucket bounds in seconds, matching DC/OS. */
const LATENCY_BUCKETS = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5];

/** Response times and failure count for a forward zone. */
export interface ZoneTimes {
  readonly durations: Histogram;
  failures: number;
  /** Monotonic time in milliseconds. */
  lastFailureAt?: number;
}

/** Forwarder statistics for status output and metrics. */
export interface ForwarderStatus {
  readonly zones: readonly { readonly zone: Name; readonly upstreams: readonly UpstreamStatus[] }[];
  readonly cache: CacheStatus;
  /** Number of queries in flight. The field name is part of the API. */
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
  /** The cached response, if any. The field name is part of the API. */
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
  readonly #upstreams = new Map<string, Upstream>();
  readonly #probes: Probes;
  readonly #pending = new PendingQueries();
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
  /** Counts changes of the zones, so that no client joins a query to previous upstreams. */
  #generation = 0;
  /** The number of queries of each zone whose upstreams take turns. */
  readonly #rotations = new WeakMap<ForwardZone, number>();
  #stopped = false;

  /** Throws a NetError `invalid` for an upstream that is this server itself. */
  constructor(options: ForwarderOptions) {
    this.#options = options;
    this.#cache = new AnswerCache(options.cacheBytes, NO_TABLE);
    this.#probes = new Probes(options);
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
    if (Bun.deepEquals(zones, this.#routes.zones())) return;
    this.#routes = this.#configureRoutes(zones);
    this.#generation++;
    this.#cache.clear();
    this.#failures.clear();
  }

  async forward(query: Query, transport: Transport, identify = identifySelf): Promise<Uint8Array | Reply> {
    const { clock } = this.#options;
    const startedAt = clock.monotonic();
    const route = this.#routes.routeOf(query.name);
    const reply = await this.#answer(query, transport, route, identify);
    const times = this.#times.get(route?.zone ?? "");
    times?.durations.observe((clock.monotonic() - startedAt) / 1000);
    if (times !== undefined && replyRcode(reply) === RCODE.SERVFAIL) {
      times.failures += 1;
      times.lastFailureAt = startedAt;
    }
    return reply;
  }

  /** Returns response times and failure counts by zone. */
  times(): ReadonlyMap<Name, ZoneTimes> {
    return this.#times;
  }

  async #answer(
    query: Query,
    transport: Transport,
    route: ForwardZone | undefined,
    identify: IdentifyClient,
  ): Promise<Uint8Array | Reply> {
    const refusal = this.#checkForwardable(query, transport);
    if (refusal !== undefined) return refusal;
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
    const result = await this.#queryWithStaleFallback(question, route, cacheHit, identify());
    if (result !== undefined && result !== "busy" && result.outcome === "answer")
      return relayAnswer(result.answer, { ageSeconds: 0 });
    if (cacheHit !== undefined) return relayAnswer(cacheHit.cached.answer, this.#prepareStaleReply(cacheHit));
    this.#counters.failed++;
    if (result === undefined || result === "busy")
      return buildServfailReply(EXTENDED_ERROR.NOT_READY, "too many concurrent queries");
    const error = { code: EXTENDED_ERROR.NO_REACHABLE_AUTHORITY, text: result.reason };
    if (result.unwanted === undefined) return emptyReply(RCODE.SERVFAIL, error);
    return relayAnswer(result.unwanted, { ageSeconds: 0, extendedError: result.unwanted.extendedError ?? error });
  }

  status(): ForwarderStatus {
    return {
      zones: this.#routes.zones().map((zone) => ({ zone: zone.zone, upstreams: this.#statusOf(zone) })),
      cache: this.#cache.status(),
      flights: this.#pending.size,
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

  /** Probes servers without making them upstreams. */
  check(servers: readonly Endpoint[], policy: QueryPolicy): Promise<ProbeVerdict> {
    return this.#probes.check(servers, policy);
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelTick();
    this.#pending.cancelAll();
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
   * a short wait so that the caller can serve that response. The wait is skipped after a failure and in an outage.
   */
  async #queryWithStaleFallback(
    question: Question,
    route: ForwardZone,
    cacheHit: CacheHit | undefined,
    client: ClientKey,
  ): Promise<PendingResult | undefined> {
    const key = questionKey(question);
    const recent = this.#failures.recent(key, this.#options.clock.monotonic());
    if (recent !== undefined) return recent;
    const hadFailed = this.#failures.has(key);
    const pendingResult = this.#queryOnce(question, route, client);
    if (cacheHit === undefined) return await pendingResult;
    if (hadFailed || this.#upstreamsOf(route).every(({ isDown }) => isDown)) return undefined;
    const { promise, resolve } = Promise.withResolvers<undefined>();
    const cancel = this.#options.clock.schedule(STALE_AFTER_MS, () => resolve(undefined));
    const first = await Promise.race([pendingResult, promise]);
    cancel();
    return first;
  }

  /** Merges identical concurrent queries into one upstream query. */
  #queryOnce(question: Question, route: ForwardZone, client: ClientKey): Promise<PendingResult> | "busy" {
    if (this.#stopped) return "busy";
    const generation = this.#generation;
    const key = `${questionKey(question)} ${generation}`;
    this.#counters[this.#pending.has(key) ? "joined" : "asked"]++;
    return this.#pending.wait(key, client, selectBudgetDomain(question.name, route), (report) => {
      const { network, clock, random } = this.#options;
      const query = new UpstreamQuery(question, this.#orderUpstreams(route), {
        network,
        clock,
        random,
        policy: route.policy ?? DEFAULT_POLICY,
        onSilence: this.#watch,
        report: (uncapped, isFinal) => {
          const outcome = applyTtlCap(uncapped, route);
          if (isFinal && generation === this.#generation) this.#cacheOutcome(question, outcome);
          report(outcome, isFinal);
        },
      });
      return () => query.cancel();
    });
  }

  #orderUpstreams(route: ForwardZone): Upstream[] {
    const upstreams = this.#upstreamsOf(route);
    if (route.policy?.rotates !== true) return upstreams;
    const count = this.#rotations.get(route) ?? 0;
    this.#rotations.set(route, count + 1);
    upstreams.push(...upstreams.splice(0, count % upstreams.length));
    return upstreams.sort((a, b) => Number(a.isDown) - Number(b.isDown));
  }

  #cacheOutcome(question: Question, result: QueryOutcome): void {
    const now = this.#seconds();
    const key = questionKey(question);
    if (result.outcome === "failed") {
      this.#failures.add(key, result, this.#options.clock.monotonic());
      this.#options.log.debug("nobody answered", { name: question.name, reason: result.reason });
      return;
    }
    this.#failures.delete(key);
    if (result.isCacheable) this.#cache.put(question, result.answer, result.upstream.name, now);
  }

  /** Removes the responses that other upstreams gave in place of one that has recovered. */
  #dropSubstitutes(recovered: Upstream): void {
    for (const route of this.#routes.zones()) {
      const names = route.upstreams.map(formatEndpoint);
      if (!names.includes(recovered.name) || route.policy?.rotates === true) continue;
      const substitutes = route.policy?.mergesNames === true ? names : names.slice(names.indexOf(recovered.name) + 1);
      if (substitutes.length === 0) continue;
      this.#cache.removeWhere(
        ({ from, question }) => substitutes.includes(from) && this.#routes.routeOf(question.name) === route,
      );
    }
  }

  #prepareStaleReply({ cached, ageSeconds }: CacheHit): Omit<RelayOptions, "limit"> {
    this.#counters.stale++;
    const code = cached.answer.rcode === RCODE.NXDOMAIN ? EXTENDED_ERROR.STALE_NXDOMAIN : EXTENDED_ERROR.STALE_ANSWER;
    const text = `no upstream answers; cached from ${cached.from} ${ageSeconds} s ago with TTL ${cached.answer.lifetime} s`;
    return { ageSeconds, ttl: STALE_TTL, extendedError: { code, text } };
  }

  #startTicking(): void {
    this.#cancelTick = startTimer(this.#options.clock, "forwarder", 1000, () => {
      for (const question of this.#cache.takeDue(this.#seconds())) {
        const route = this.#routes.routeOf(question.name);
        if (route === undefined) continue;
        this.#counters.prefetched++;
        void this.#queryOnce(question, route, identifySelf());
      }
      this.#tickCount += 1;
      // An idle upstream may have failed, or may have started to return addresses for names that do not exist.
      if (this.#tickCount % PROBE_INTERVAL_SECONDS === 0) this.#upstreams.forEach(this.#watch);
      if (this.#tickCount % FAULT_PROBE_INTERVAL_SECONDS === 0)
        for (const upstream of this.#upstreams.values()) this.#probes.probeFaults(upstream);
    });
  }

  /** A query can outlast the removal of its upstream, which must not be probed again. */
  readonly #watch = (upstream: Upstream): void => {
    if (this.#upstreams.get(upstream.name) === upstream && !this.#stopped) this.#probes.watch(upstream);
  };

  #configureRoutes(zones: readonly ForwardZone[]): Routes {
    rejectSelfForwarding(zones, this.#options.own);
    const routes = new Routes(zones);
    for (const { zone } of zones) {
      if (!this.#times.has(zone)) this.#times.set(zone, { durations: new Histogram(LATENCY_BUCKETS), failures: 0 });
    }
    this.#configured = new Set(
      zones.flatMap(({ upstreams, assumed }) => (assumed ? [] : upstreams.map(formatEndpoint))),
    );
    const wanted = new Map(
      zones.flatMap(({ upstreams, policy }) =>
        upstreams.map((endpoint) => [formatEndpoint(endpoint), { endpoint, policy }]),
      ),
    );
    for (const [text, upstream] of this.#upstreams) {
      if (wanted.has(text)) continue;
      this.#probes.forget(upstream);
      this.#upstreams.delete(text);
    }
    const unannounced = new Set(zones.flatMap((zone) => zone.unannounced ?? []));
    for (const [text, { endpoint, policy = DEFAULT_POLICY }] of wanted) {
      const upstream = this.#upstreams.get(text) ?? new Upstream(endpoint, this.#onChange);
      upstream.policy = policy;
      upstream.setUnannounced(unannounced.has(text), this.#options.clock.monotonic());
      this.#upstreams.set(text, upstream);
      this.#probes.watch(upstream);
    }
    return routes;
  }

  #upstreamsOf({ upstreams }: ForwardZone): Upstream[] {
    return upstreams.flatMap((endpoint) => this.#upstreams.get(formatEndpoint(endpoint)) ?? []);
  }

  #statusOf(zone: ForwardZone): UpstreamStatus[] {
    return this.#upstreamsOf(zone).map((upstream) => ({
      ...upstream.status(),
      ...(zone.relay && { forwardsTo: zone.relay.servers }),
      ...(zone.assumed === true && upstream.mayNotExist && { health: "unknown" }),
    }));
  }

  readonly #onChange = (upstream: Upstream): void => {
    const { upstream: name, lastFailure } = upstream.status();
    const log = this.#selectLogger(upstream);
    if (!upstream.isDown) {
      this.#dropSubstitutes(upstream);
      this.#failures.clear();
      log("upstream answers again", { upstream: name });
    } else {
      log("upstream is down", { upstream: name, reason: lastFailure });
      this.#watch(upstream);
    }
  };

  /** Warns neither about an assumed upstream that may not exist, nor about every change of a flapping one. */
  #selectLogger(upstream: Upstream): Log["warn"] {
    const { log, clock } = this.#options;
    const { name } = upstream;
    const mayNotExist = upstream.mayNotExist && !this.#configured.has(name);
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

/** Returns the domain whose budget a name uses: its forward zone, or else its last two labels. */
function selectBudgetDomain(name: Name, { zone }: ForwardZone): Name {
  return zone === "" ? name.slice(name.lastIndexOf(".", name.lastIndexOf(".") - 1) + 1) : zone;
}

function replyRcode(reply: Uint8Array | Reply): number {
  return reply instanceof Uint8Array ? (reply[3] ?? 0) & 0xf : reply.rcode;
}
