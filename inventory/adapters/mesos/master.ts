import type { Cancel } from "../../../lib/clock.ts";
import { type NetError, wrapError } from "../../../lib/error.ts";
import type { JsonObject } from "../../../lib/formats/lenient-json.ts";
import { backoffMs } from "../../../lib/scheduling/backoff.ts";
import { sleep } from "../../../lib/scheduling/poll.ts";
import { runSliced, TIME_SLICE_MS } from "../../../lib/scheduling/time-slice.ts";
import { Problems } from "../problems.ts";
import { isEmptyDelta, type Source, type SourceAuthority, type SourceSink } from "../source.ts";
import { MesosCluster } from "./cluster.ts";
import { type GracePeriods, MesosEvents } from "./events.ts";
import { Hostnames, type Resolve } from "./hostname.ts";
import type { Caller } from "./http.ts";
import type { LeaderFinder } from "./leader.ts";
import { checkEmptyTaskList } from "./query.ts";
import { DEFAULT_LIMITS, type SubscribeLimits, subscribe } from "./subscribe.ts";

export interface MesosMasterOptions {
  readonly caller: Caller;
  readonly leader: LeaderFinder;
  readonly resolve: Resolve;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  readonly limits?: Partial<SubscribeLimits>;
  readonly gracePeriods?: GracePeriods;
}

export interface MesosMasterStatus {
  /** Arrival of the current stream's snapshot, as Unix time in milliseconds. Undefined while not subscribed. */
  readonly since: number | undefined;
  /** Arrival of the last event or heartbeat, as Unix time in milliseconds. Undefined before the first event. */
  readonly lastEvent: number | undefined;
  readonly events: number;
  /** Number of ended streams and failed connection attempts. */
  readonly failures: number;
  /** Number of published tasks that the master has not confirmed. */
  readonly unconfirmed: number;
}

/** Maximum tasks per report. The sink computes DNS records and virtual IPs synchronously. */
const BATCH_SIZE = 32;
const BACKOFF_MS = { first: 1_000, max: 15_000 } as const;
/**
 * A new leader can learn of its election after this node does. Until then it redirects to the previous leader, which
 * may be cut off, so that the request would hang. It also refuses requests while it reads its registry.
 */
const TAKEOVER_MS = { duration: 10_000, retry: 250 } as const;

/**
 * Reports all cluster tasks from the leading master's event stream. After a disconnect or failover, it keeps the known
 * tasks, resubscribes, and applies only the differences (see MesosEvents).
 */
export class MesosMasterSource implements Source {
  readonly name = "mesos-master";
  readonly #options: MesosMasterOptions;
  readonly #cluster: MesosCluster;
  readonly #events: MesosEvents;
  readonly #hostnames: Hostnames;
  #sink: SourceSink | undefined;
  readonly #problems = new Problems(
    (error) => this.#sink?.problem(error),
    (rest) => this.#sink?.problemResolved?.(rest),
  );
  #stream = new AbortController();
  #running: Promise<void> | undefined;
  #since: number | undefined;
  /** Arrival time of the last snapshot that covered all agents. Kept after a disconnect. */
  #snapshotAt: number | undefined;
  /** The leader's host and discovery time. Kept after a disconnect. */
  #leader: string | undefined;
  #leaderFoundAt: number | undefined;
  #leaderUrl = "";
  /** The last announced election, with its monotonic time, until its winner accepts the subscription. */
  #election: { readonly at: number; winner?: string } | undefined;
  #isCheckingVisibility = false;
  /** True while an ACL hides every task. The stream then says nothing about which tasks exist. */
  #isBlind = false;
  #lastEvent: number | undefined;
  #eventCount = 0;
  #failures = 0;
  /** True once the first snapshot has arrived. */
  #hasSnapshot = false;
  /** True once the sink has received the complete set. */
  #complete = false;
  /** Cancels the scheduled publication of the remaining changes. */
  #cancelNextBatch: Cancel = () => {};

  constructor(options: MesosMasterOptions) {
    this.#options = options;
    const { clock } = options.caller;
    this.#hostnames = new Hostnames({
      resolve: options.resolve,
      clock,
      onChange: (hostname) => {
        this.#cluster.hostnameChanged(hostname);
        this.#publish();
      },
      onProblem: (hostname, error) =>
        this.#problems.set(`host ${hostname}`, this.#cluster.needs(hostname) ? error : undefined),
    });
    this.#cluster = new MesosCluster({
      observer: "master",
      lookup: (hostname) => this.#hostnames.lookup(hostname),
      onProblem: (key, error) => this.#problems.set(`task ${key}`, error),
    });
    this.#events = new MesosEvents(this.#cluster, clock, () => this.#publish(), options.gracePeriods);
  }

  listTaskProblems(): readonly NetError[] {
    return this.#problems.list((subject) => subject.startsWith("task "));
  }

  start(sink: SourceSink): void {
    this.#sink = sink;
    this.#options.leader.watch(() => this.#handleLeaderChange());
    this.#running = this.#run();
  }

  async stop(): Promise<void> {
    this.#sink = undefined;
    this.#stream.abort(new Error("stopped"));
    this.#cancelNextBatch();
    this.#events.stop();
    this.#hostnames.stop();
    await this.#options.leader.stop();
    await this.#running;
  }

  /**
   * The claim remains after a disconnect. This node's snapshot is authoritative until another node has a newer
   * snapshot.
   */
  authority(): SourceAuthority {
    const address = this.#leader === undefined ? undefined : this.#hostnames.lookup(this.#leader)?.[0];
    const isNonLoopback = address !== undefined && !/^(127\.|::1$)/.test(address);
    return {
      masterSince: this.#complete ? this.#snapshotAt : undefined,
      isStreaming: this.#since !== undefined && this.#snapshotAt === this.#since && !this.#isBlind,
      leading: isNonLoopback && this.#leaderFoundAt !== undefined ? { address, since: this.#leaderFoundAt } : undefined,
    };
  }

  hasAgent(agent: string): boolean {
    return this.#since !== undefined && this.#complete && !this.#isBlind && this.#events.isRegistered(agent);
  }

  status(): MesosMasterStatus {
    return {
      since: this.#since,
      lastEvent: this.#lastEvent,
      events: this.#eventCount,
      failures: this.#failures,
      unconfirmed: this.#events.unconfirmed,
    };
  }

  /** Is not a controller, because a leader change must interrupt the backoff. */
  async #run(): Promise<void> {
    const { caller, random } = this.#options;
    let failuresInARow = 0;
    while (this.#sink !== undefined) {
      this.#stream = new AbortController();
      const { signal } = this.#stream;
      const subscribed = await this.#runSubscription(signal);
      failuresInARow = subscribed ? 1 : failuresInARow + 1;
      if (this.#election !== undefined) failuresInARow = 0;
      const delayMs = failuresInARow === 0 ? TAKEOVER_MS.retry : backoffMs(BACKOFF_MS, failuresInARow, random);
      if (!signal.aborted) await sleep(caller.clock, delayMs, signal);
    }
  }

  /** Runs one subscription until it ends. Returns true if it delivered a snapshot. */
  async #runSubscription(signal: AbortSignal): Promise<boolean> {
    const { caller, leader, limits } = this.#options;
    if (caller.clock.monotonic() - (this.#election?.at ?? 0) >= TAKEOVER_MS.duration) this.#election = undefined;
    const election = this.#election;
    try {
      const base = election?.winner ?? (await leader.find(signal));
      if (election !== undefined) election.winner = base;
      await subscribe({
        caller,
        base,
        isDirect: election !== undefined,
        signal,
        limits: { ...DEFAULT_LIMITS, ...limits },
        onOpen: (url) => {
          if (this.#election === election) this.#election = undefined;
          this.#leaderUrl = url;
          this.#leader = new URL(url).hostname.replace(/^\[(.*)\]$/, "$1");
          this.#hostnames.lookup(this.#leader);
        },
        onEvent: (event) => this.#onEvent(event),
        onPause: () => this.#publish(),
      });
    } catch (error) {
      if (!signal.aborted) this.#handleFailure(error);
    }
    const subscribed = this.#since !== undefined;
    this.#since = undefined;
    this.#problems.clear("hidden");
    return subscribed;
  }

  async #onEvent(event: JsonObject): Promise<void> {
    const { clock } = this.#options.caller;
    const now = clock.now();
    this.#eventCount += 1;
    this.#lastEvent = now;
    await runSliced(this.#events.apply(event), clock);
    if (event["type"] === "HEARTBEAT" && !this.#isCheckingVisibility) void this.#checkVisibility();
    if (event["type"] !== "SUBSCRIBED") return;
    this.#since = now;
    this.#leaderFoundAt = now;
    this.#hasSnapshot = true;
    this.#problems.clear("subscribe");
    this.#hostnames.retain(this.#cluster.hostnames().add(this.#leader ?? ""));
  }

  /** Without `mesos_agent`, nothing else would reveal that an ACL hides every task. */
  async #checkVisibility(): Promise<void> {
    const looksEmpty = (): boolean => this.#since !== undefined && !this.#cluster.hasTasks;
    const server = { caller: this.#options.caller, base: this.#leaderUrl, signal: this.#stream.signal };
    this.#isCheckingVisibility = true;
    const error = looksEmpty() ? await checkEmptyTaskList(server, "master") : undefined;
    this.#isCheckingVisibility = false;
    this.#isBlind = error !== undefined && looksEmpty();
    this.#problems.set("hidden", this.#isBlind ? error : undefined);
  }

  /**
   * Reports changes in batches, yielding to the event loop. Declares the task list complete only after the last batch
   * has been reported and all agent hostnames have been resolved. Otherwise, tasks that are missing from the incomplete
   * list would be marked as ended.
   */
  #publish(): void {
    if (!this.#hasSnapshot) return;
    const { clock } = this.#options.caller;
    this.#cancelNextBatch();
    const since = clock.monotonic();
    do {
      const delta = this.#cluster.publish(BATCH_SIZE);
      const isLast = !this.#cluster.hasChanges;
      const isFullList = isLast && (this.#complete || this.#cluster.allResolved());
      const isFirst = isFullList && !this.#complete;
      // Update the claim first, because the sink reads it. A new leader's snapshot is incomplete until all agents have
      // reregistered.
      if (isFullList && this.#events.isComplete && this.#since !== undefined) this.#snapshotAt = this.#since;
      this.#complete ||= isFullList;
      if (isFirst) this.#sink?.replace(this.#cluster.published());
      else if (!isEmptyDelta(delta)) this.#sink?.change(delta);
      if (isLast) return;
    } while (clock.monotonic() - since < TIME_SLICE_MS);
    this.#cancelNextBatch = clock.schedule(0, () => this.#publish());
  }

  #handleFailure(error: unknown): void {
    this.#failures += 1;
    this.#problems.note("subscribe", wrapError(error, "internal", "subscribe to the Mesos master's events"));
  }

  #handleLeaderChange(): void {
    this.#election = { at: this.#options.caller.clock.monotonic() };
    this.#stream.abort(new Error("the leading master changed"));
  }
}
