import type { Cancel } from "../../lib/clock.ts";
import type { Services } from "../../lib/services.ts";
import { formatRcode, RCODE, TYPE } from "../codes.ts";
import type { Name } from "../name.ts";
import type { Answer } from "./answer.ts";
import type { UpstreamNetwork } from "./network.ts";
import { type Question, writeQuestion } from "./question.ts";
import type { Upstream } from "./upstream.ts";
import { validateResponse } from "./validate.ts";

/** Domain for probe queries. `.test` is reserved (RFC 6761 section 6.2). */
const PROBE_ZONE: Name = "loop.dcos-net.test";
const DEFINITIVE_RCODES: ReadonlySet<number> = new Set([RCODE.NOERROR, RCODE.NXDOMAIN]);
/** Probe timeout. */
const PROBE_TIMEOUT_MS = 2000;
/**
 * If an upstream's first response is slow, up to `count` probes are sent, `pauseMs` apart. The fastest probe provides
 * the first latency estimate.
 */
const FIRST_PROBES = { count: 3, pauseMs: 1000 } as const;

export interface ProbeOptions extends Pick<Services, "clock" | "random"> {
  readonly network: UpstreamNetwork;
  /** Called when an upstream goes down or recovers. */
  readonly onChange: (upstream: Upstream, up: boolean) => void;
}

interface Probe {
  readonly upstream: Upstream;
  /** True if the probe was forwarded back to this server. */
  looped: boolean;
}

/** Queries upstreams for random nonexistent names to detect recovery and forwarding loops. */
export class Probes {
  readonly #options: ProbeOptions;
  readonly #pending = new Map<Name, Probe>();
  readonly #cancels = new Map<Upstream, Cancel>();
  readonly #tcpCancels = new Map<Upstream, Cancel>();

  constructor(options: ProbeOptions) {
    this.#options = options;
  }

  /** Schedules a probe after the upstream's backoff, unless one is already pending. */
  scheduleProbe(upstream: Upstream): void {
    if (this.#cancels.has(upstream)) return;
    const cancel = this.#options.clock.schedule(upstream.nextProbeMs(), () => this.probeNow(upstream));
    this.#cancels.set(upstream, cancel);
  }

  /** Probes immediately and retries until the upstream responds. */
  probeNow(upstream: Upstream, slowProbesMs: readonly number[] = []): void {
    const { network, clock, random, onChange } = this.#options;
    this.forget(upstream);
    const question = createProbeQuestion(random);
    const { name } = question;
    const probe: Probe = { upstream, looped: false };
    this.#pending.set(name, probe);
    const sent = writeQuestion(question, upstream.featuresAt(clock.monotonic()), random);
    const startedAt = clock.monotonic();
    const end = (): void => {
      stop();
      cancel();
      this.#pending.delete(name);
      this.#cancels.delete(upstream);
    };
    const retryLater = (): void => {
      end();
      this.scheduleProbe(upstream);
    };
    const cancel = clock.schedule(PROBE_TIMEOUT_MS, () => {
      if (upstream.failed(clock.monotonic(), "timeout", `no answer in ${PROBE_TIMEOUT_MS} ms`))
        onChange(upstream, false);
      retryLater();
    });
    const stop = network.udp(upstream.endpoint, sent.message, {
      message: (bytes) => {
        const validation = validateResponse(bytes, sent, true);
        if (validation.verdict === "unrelated") return;
        if (validation.verdict === "answer") recordResponse(upstream, validation.answer);
        // A looping upstream counts as recovered only when it resolves the probe.
        const resolves = validation.verdict === "answer" && DEFINITIVE_RCODES.has(validation.answer.rcode);
        if (probe.looped || (upstream.isLooping && !resolves)) retryLater();
        else {
          end();
          this.#recordLatency(upstream, [...slowProbesMs, clock.monotonic() - startedAt]);
        }
      },
      failed: (reason) => {
        if (upstream.failed(clock.monotonic(), "unreachable", reason)) onChange(upstream, false);
        retryLater();
      },
    });
    this.#cancels.set(upstream, end);
  }

  /** Probes an upstream whose responses suggest a fault, to confirm the fault or to detect recovery. */
  probeFaults(upstream: Upstream): void {
    if (upstream.faults.needsProbe && !upstream.isDown) this.probeNow(upstream);
    if (upstream.faults.checkTcp(this.#options.clock.monotonic())) this.#probeTcp(upstream);
  }

  #probeTcp(upstream: Upstream): void {
    const { network, clock, random } = this.#options;
    if (this.#tcpCancels.has(upstream)) return;
    const sent = writeQuestion(createProbeQuestion(random), upstream.featuresAt(clock.monotonic()), random);
    const end = (): void => {
      stop();
      cancel();
      this.#tcpCancels.delete(upstream);
    };
    const failed = (cause: string): void => {
      end();
      upstream.faults.tcpFailed(cause);
    };
    const cancel = clock.schedule(PROBE_TIMEOUT_MS, () => failed(`no answer in ${PROBE_TIMEOUT_MS} ms`));
    const stop = network.tcp(upstream.endpoint, sent.message, {
      message: () => {
        end();
        upstream.faults.tcpAnswered();
      },
      failed,
    });
    this.#tcpCancels.set(upstream, end);
  }

  #recordLatency(upstream: Upstream, samplesMs: readonly number[]): void {
    const { clock, onChange } = this.#options;
    const latencyMs = Math.min(...samplesMs);
    if (upstream.isDoubtful(latencyMs) && samplesMs.length < FIRST_PROBES.count) {
      // A resolver that has just started is usable at once, but its first response does not show its usual latency.
      if (upstream.isDown && upstream.answered(undefined)) onChange(upstream, true);
      const cancel = clock.schedule(FIRST_PROBES.pauseMs, () => this.probeNow(upstream, samplesMs));
      this.#cancels.set(upstream, cancel);
    } else if (upstream.answered(latencyMs)) onChange(upstream, true);
  }

  /** Returns true if the name belongs to a pending probe, and marks that probe's upstream as looping. */
  detectLoop(name: Name): boolean {
    const probe = this.#pending.get(name);
    if (probe === undefined) return false;
    if (!probe.looped) {
      const { clock, onChange } = this.#options;
      probe.looped = true;
      const wasLooping = probe.upstream.isLooping;
      probe.upstream.failed(clock.monotonic(), "loop", "has a forwarding loop");
      if (!wasLooping) onChange(probe.upstream, false);
    }
    return true;
  }

  /** Stops probing the upstream. */
  forget(upstream: Upstream): void {
    this.#cancels.get(upstream)?.();
    this.#cancels.delete(upstream);
  }

  stop(): void {
    for (const upstream of [...this.#cancels.keys()]) this.forget(upstream);
    for (const cancel of [...this.#tcpCancels.values()]) cancel();
  }
}

function createProbeQuestion(random: () => number): Question {
  const name = `${generateRandomHex(random)}${generateRandomHex(random)}.${PROBE_ZONE}`;
  return { name, type: TYPE.A, dnssecOk: false, checkingDisabled: false };
}

function recordResponse(upstream: Upstream, { rcode, answers }: Answer): void {
  upstream.recordHijacking(rcode === RCODE.NOERROR && answers > 0);
  if (DEFINITIVE_RCODES.has(rcode)) upstream.faults.resolved("probe");
  else upstream.faults.rejected("probe", formatRcode(rcode));
}

function generateRandomHex(random: () => number): string {
  return Math.floor(random() * 2 ** 32)
    .toString(16)
    .padStart(8, "0");
}
