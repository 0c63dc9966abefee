import type { Cancel } from "../../lib/clock.ts";
import { formatRcode, RCODE, TYPE } from "../codes.ts";
import type { Endpoint } from "../endpoint.ts";
import type { Name } from "../name.ts";
import type { Transport } from "../respond.ts";
import { type Answer, isDefinitive } from "./answer.ts";
import type { ExchangeContext } from "./exchange.ts";
import { computeLifetimeMs, type QueryPolicy } from "./policy.ts";
import { type Question, writeQuestion } from "./question.ts";
import { DOWN_AFTER, Upstream } from "./upstream.ts";
import { validateResponse } from "./validate.ts";

/** Domain for probe queries. `.test` is reserved (RFC 6761 section 6.2). */
const PROBE_ZONE: Name = "loop.dcos-net.test";
const MAX_LOOPED_NAMES = 8;
const TCP_TIMEOUT_MS = 2000;
/** A check of servers that are not in use sends one probe per interval, so a silent server takes three intervals. */
const CHECK_INTERVAL_MS = 1000;
/**
 * If an upstream's first response is slow, up to `count` probes are sent, `pauseMs` apart. The fastest probe provides
 * the first latency estimate.
 */
const FIRST_PROBES = { count: 3, pauseMs: 1000 } as const;

/** The result of a check. A server that `rejects` the probe responds with an error, and may still serve some names. */
export type ProbeVerdict = "resolves" | "rejects" | "silent" | "loop";

type ProbeResult =
  | { readonly verdict: "resolves" | "rejects"; readonly answer: Answer | undefined; readonly latencyMs: number }
  | { readonly verdict: "silent"; readonly cause: string }
  | { readonly verdict: "loop" };

interface Probe {
  readonly upstream: Upstream;
  readonly transport: Transport;
  /** Closes the socket, and reports the result if there is one. */
  readonly end: (result?: ProbeResult) => void;
}

/** Queries upstreams for random nonexistent names to detect outages, recovery and forwarding loops. */
export class Probes {
  readonly #context: ExchangeContext;
  readonly #pending = new Map<Name, Probe>();
  /** The next step for each upstream that is being probed. */
  readonly #timers = new Map<Upstream, Cancel>();
  /** The latencies of an upstream's first responses, while all of them are slow. */
  readonly #slowSamplesMs = new WeakMap<Upstream, readonly number[]>();
  /** A looping server repeats a probe at each of this server's addresses. */
  #loopedNames: readonly Name[] = [];

  constructor(context: ExchangeContext) {
    this.#context = context;
  }

  /** Probes an upstream until it responds, unless that is already under way. */
  watch(upstream: Upstream): void {
    if (this.#timers.has(upstream)) return;
    if (upstream.isDown) this.#probeLater(upstream);
    else this.#probe(upstream);
  }

  /** Probes an upstream whose responses suggest a fault, to confirm the fault or to detect recovery. */
  probeFaults(upstream: Upstream): void {
    const { faults } = upstream;
    if (faults.needsProbe) this.watch(upstream);
    if (!faults.checkTcp(this.#context.clock.monotonic())) return;
    this.#send(upstream, "tcp", TCP_TIMEOUT_MS, (result) => {
      if (result === undefined) faults.tcpFailed(`no answer in ${TCP_TIMEOUT_MS} ms`);
      else if (result.verdict === "silent") faults.tcpFailed(result.cause);
      else faults.tcpAnswered();
    });
  }

  /** Returns the result that a client of these servers would get. Only the DNS server's instance can detect a loop. */
  async check(endpoints: readonly Endpoint[], policy: QueryPolicy): Promise<ProbeVerdict> {
    let best: ProbeVerdict = "silent";
    for (const pending of endpoints.map((endpoint) => this.#checkServer(endpoint, policy))) {
      const verdict = await pending;
      if (verdict === "resolves" || verdict === "loop") return verdict;
      if (verdict === "rejects") best = verdict;
    }
    return best;
  }

  /** Returns true if the name belongs to a pending probe, and marks that probe's upstream as looping. */
  detectLoop(name: Name): boolean {
    const probe = this.#pending.get(name);
    if (probe === undefined) return this.#loopedNames.includes(name);
    this.#loopedNames = [name, ...this.#loopedNames].slice(0, MAX_LOOPED_NAMES);
    probe.end({ verdict: "loop" });
    return true;
  }

  /** Stops probing the upstream. With `only`, a pending probe over the other transport continues. */
  forget(upstream: Upstream, only?: Transport): void {
    this.#clearTimer(upstream);
    for (const probe of this.#pending.values())
      if (probe.upstream === upstream && (only === undefined || probe.transport === only)) probe.end();
  }

  stop(): void {
    for (const upstream of this.#timers.keys()) this.#clearTimer(upstream);
    for (const probe of this.#pending.values()) probe.end();
  }

  #checkServer(endpoint: Endpoint, policy: QueryPolicy): Promise<ProbeVerdict> {
    const upstream = new Upstream(endpoint);
    upstream.policy = policy;
    upstream.disableEdns(this.#context.clock.monotonic());
    const { promise, resolve } = Promise.withResolvers<ProbeVerdict>();
    const send = (left: number): void => {
      this.#send(upstream, upstream.transport, left * CHECK_INTERVAL_MS, (result) =>
        resolve(result?.verdict ?? "silent"),
      );
      if (left > 1) this.#setTimer(upstream, CHECK_INTERVAL_MS, () => send(left - 1));
    };
    send(DOWN_AFTER);
    return promise.finally(() => this.forget(upstream));
  }

  /** The socket outlasts the timeout, so that a slow upstream is recognized as working. */
  #probe(upstream: Upstream): void {
    const { responseCount, probeTimeoutMs, policy, transport } = upstream;
    this.#send(upstream, transport, computeLifetimeMs(policy, 1), (result) => result && this.#record(upstream, result));
    this.#setTimer(upstream, probeTimeoutMs, () => {
      const hasResponded = upstream.responseCount !== responseCount;
      if (!hasResponded) upstream.failed("timeout", `no answer in ${probeTimeoutMs} ms`, "server");
      this.#clearTimer(upstream);
      if (!hasResponded || upstream.isDown || upstream.latencyMs === undefined) this.watch(upstream);
    });
  }

  #probeLater(upstream: Upstream, delayMs = upstream.nextProbeMs()): void {
    this.#setTimer(upstream, delayMs, () => this.#probe(upstream));
  }

  #record(upstream: Upstream, result: ProbeResult): void {
    if (result.verdict === "loop") upstream.failed("loop", "has a forwarding loop", "server");
    else if (result.verdict === "silent") upstream.failed("unreachable", result.cause, "server");
    // A looping upstream counts as recovered only when it resolves the probe.
    else if (result.verdict === "resolves" || !upstream.isLooping) {
      if (result.answer !== undefined) recordResponse(upstream, result.answer);
      this.#recordLatency(upstream, result.latencyMs);
      return;
    }
    this.#probeLater(upstream);
  }

  /** A resolver that has just started is usable at once, but its first response does not show its usual latency. */
  #recordLatency(upstream: Upstream, latencyMs: number): void {
    this.forget(upstream, upstream.transport);
    const now = this.#context.clock.monotonic();
    const samplesMs = [...((upstream.isDoubtful(latencyMs) && this.#slowSamplesMs.get(upstream)) || []), latencyMs];
    if (upstream.isDoubtful(latencyMs) && samplesMs.length < FIRST_PROBES.count) {
      this.#slowSamplesMs.set(upstream, samplesMs);
      upstream.answered(undefined, now);
      this.#probeLater(upstream, FIRST_PROBES.pauseMs);
    } else upstream.answered(Math.min(...samplesMs), now);
  }

  /** Sends one probe. The result is undefined if the time runs out. */
  #send(upstream: Upstream, transport: Transport, timeoutMs: number, onResult: (result?: ProbeResult) => void): void {
    const { network, clock, random } = this.#context;
    const question = createProbeQuestion(random);
    const startedAt = clock.monotonic();
    const sent = writeQuestion(question, { ...upstream.featuresAt(startedAt), mixedCase: false }, random);
    const end = (result?: ProbeResult): void => {
      close();
      cancelTimer();
      this.#pending.delete(question.name);
      if (result !== undefined) onResult(result);
    };
    const cancelTimer = clock.schedule(timeoutMs, () => {
      end();
      onResult();
    });
    const close = network[transport](upstream.endpoint, sent.message, {
      message(bytes) {
        const validation = validateResponse(bytes, sent, transport === "udp");
        if (validation.verdict === "unrelated") return;
        const answer = validation.verdict === "answer" ? validation.answer : undefined;
        const verdict = answer !== undefined && isDefinitive(answer) ? "resolves" : "rejects";
        end({ verdict, answer, latencyMs: clock.monotonic() - startedAt });
      },
      failed: (cause) => end({ verdict: "silent", cause }),
    });
    this.#pending.set(question.name, { upstream, transport, end });
  }

  #setTimer(upstream: Upstream, delayMs: number, action: () => void): void {
    this.#clearTimer(upstream);
    this.#timers.set(upstream, this.#context.clock.schedule(delayMs, action));
  }

  #clearTimer(upstream: Upstream): void {
    this.#timers.get(upstream)?.();
    this.#timers.delete(upstream);
  }
}

function createProbeQuestion(random: () => number): Question {
  const name = `${generateRandomHex(random)}${generateRandomHex(random)}.${PROBE_ZONE}`;
  return { name, type: TYPE.A, dnssecOk: false, checkingDisabled: false };
}

function recordResponse(upstream: Upstream, answer: Answer): void {
  const { rcode, answers } = answer;
  upstream.recordHijacking(rcode === RCODE.NOERROR && answers > 0);
  if (isDefinitive(answer)) upstream.faults.resolved("probe");
  else upstream.faults.rejected("probe", formatRcode(rcode));
}

function generateRandomHex(random: () => number): string {
  return Math.floor(random() * 2 ** 32)
    .toString(16)
    .padStart(8, "0");
}
