import type { Clock } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import { backoffMs } from "../../lib/scheduling/backoff.ts";
import { sleep } from "../../lib/scheduling/poll.ts";
import { type LeaderOptions, OverlayLeader } from "./leader.ts";
import type { OverlayNetwork } from "./network.ts";
import type { LeaderStore } from "./store.ts";
import type { NodeRequest } from "./types.ts";

export interface CampaignOptions extends Omit<LeaderOptions, "term" | "network"> {
  /**
   * Returns the desired configuration, given the configuration that is in effect. The argument is undefined for a new
   * store.
   */
  readonly network: (inForce: OverlayNetwork | undefined) => OverlayNetwork;
  /** Called when a term starts, ends or fails to start. */
  readonly onChange?: () => void;
  readonly store: LeaderStore;
  /** Returns all live nodes. Called at the start of each term. */
  readonly nodes: () => Iterable<NodeRequest>;
  readonly clock: Clock;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
}

/** Retry interval for a rejected configuration, which can become valid as containers exit and nodes report. */
const NETWORK_RETRY_MS = 5000;
const BACKOFF_MS = { first: 500, max: 15_000 } as const;

/** This process's participation in leader election. Runs for leader until stopped, backing off after failures. */
export class Campaign {
  readonly #options: CampaignOptions;
  readonly #abort = new AbortController();
  readonly #finished: Promise<void>;
  #leader: OverlayLeader | undefined;
  #problem: string | undefined;
  /** The failures since this process last led, or waited for its turn in a healthy store. */
  #failures = 0;

  constructor(options: CampaignOptions) {
    this.#options = options;
    this.#finished = this.#run();
  }

  /** Returns the local leader, or undefined if another process leads or the store is unavailable. */
  leader(): OverlayLeader | undefined {
    return this.#leader;
  }

  /** Returns the error from the last attempt to lead, if any. */
  problem(): string | undefined {
    return this.#problem;
  }

  /**
   * Registers a new or changed node. Does nothing unless this process is the leader. No registration is lost, because
   * each term starts by registering all nodes.
   */
  observe(node: NodeRequest): void {
    this.#leader?.register(node).catch((error: unknown) => {
      this.#options.log.warn("node not registered", { node: node.id, problem: messageOf(error) });
    });
  }

  /** Applies the desired configuration on the leader. A rejection is reported in `networkProblem` and retried. */
  async reconfigure(): Promise<void> {
    const leader = this.#leader;
    if (leader === undefined) return;
    const { registry, networkProblem } = leader;
    const desired = this.#options.network(registry.network);
    if (networkProblem === undefined && Bun.deepEquals(desired, registry.network)) return;
    await leader.reconfigure(desired).catch((error: unknown) => {
      const problem = messageOf(error);
      if (problem !== networkProblem) this.#options.log.error("overlay configuration refused", { problem });
    });
  }

  /** Resigns or leaves the election. */
  async stop(): Promise<void> {
    this.#abort.abort();
    await this.#finished;
  }

  async #run(): Promise<void> {
    const { clock, random } = this.#options;
    const { signal } = this.#abort;
    while (!signal.aborted) {
      try {
        await this.#runTerm(signal);
        this.#failures = 0;
        this.#problem = undefined;
      } catch (error) {
        this.#failures += 1;
        if (!signal.aborted) this.#handleFailure(error);
      }
      this.#options.onChange?.();
      if (!signal.aborted) await sleep(clock, backoffMs(BACKOFF_MS, this.#failures, random), signal);
    }
  }

  /** Runs for election, and then serves one term until the term ends. */
  async #runTerm(signal: AbortSignal): Promise<void> {
    const { store, log, nodes } = this.#options;
    const term = await store.lead(signal, () => {
      this.#failures = 0;
      if (this.#problem === undefined) return;
      this.#problem = undefined;
      this.#options.onChange?.();
    });
    const resign = () => void term.resign();
    signal.addEventListener("abort", resign);
    try {
      if (signal.aborted) return;
      const leader = new OverlayLeader({ ...this.#options, network: this.#options.network(term.stored.network), term });
      await leader.start();
      this.#leader = leader;
      this.#problem = undefined;
      log.info("leads the overlay", { epoch: term.epoch, nodes: leader.registry.records.size });
      for (const node of nodes()) this.observe(node);
      this.#scheduleReconfigureRetry(leader);
      this.#options.onChange?.();
      const reason = await term.lost;
      log.info("no longer leads the overlay", { epoch: term.epoch, reason: reason.message });
    } finally {
      this.#leader = undefined;
      signal.removeEventListener("abort", resign);
      await term.resign();
    }
  }

  /** Retries a rejected configuration, one attempt at a time, until the term ends. */
  #scheduleReconfigureRetry(leader: OverlayLeader): void {
    this.#options.clock.schedule(NETWORK_RETRY_MS, () => {
      if (this.#leader !== leader) return;
      const attempt = leader.networkProblem === undefined ? Promise.resolve() : this.reconfigure();
      void attempt.then(() => this.#scheduleReconfigureRetry(leader));
    });
  }

  #handleFailure(error: unknown): void {
    this.#problem = messageOf(error);
    this.#options.log.error("can't lead the overlay", { problem: this.#problem });
  }
}
