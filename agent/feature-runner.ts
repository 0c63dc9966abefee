import type { Cancel, Clock } from "../lib/clock.ts";
import { profileOf } from "../lib/dcos/profile.ts";
import { messageOf, NetError, stackOf } from "../lib/error.ts";
import { backoffMs } from "../lib/scheduling/backoff.ts";
import { callSubscriber } from "../lib/scheduling/subscribers.ts";
import { withTimeLimit } from "../lib/scheduling/time-limit.ts";
import { listResources } from "./cleanup/feature-resources.ts";
import { removeUnused } from "./cleanup/resource.ts";
import type { Feature, FeatureContext, RunningFeature, StopReason } from "./feature.ts";
import { createFeatureClock } from "./feature-clock.ts";

/** Time limit for stopping one feature. A hung feature must not prevent the other features from stopping. */
const STOP_TIMEOUT_MS = 30_000;
/** The delay before a restart grows, because a subscriber can fail on every update. */
const RESTART_BACKOFF_MS = { first: 100, max: 30_000 } as const;

interface Run {
  readonly running: RunningFeature;
  readonly scope: AbortController;
  readonly clock: Clock;
  readonly withdrawState: Cancel;
}

export interface RunnerLinks {
  /** The runners of the feature's `needs`. */
  readonly needs: readonly FeatureRunner[];
  readonly onStarted: (running: RunningFeature) => void;
}

/** Starts and stops one feature as its settings and its use change. Transitions never overlap. */
export class FeatureRunner {
  readonly #feature: Feature;
  readonly #context: FeatureContext;
  readonly #links: RunnerLinks;
  readonly #dependents: FeatureRunner[] = [];
  readonly #subscriptions: Cancel[] = [];
  #run: Run | undefined;
  #isRemoved = false;
  #isClosed = false;
  /** Set from a demand until the feature has started. */
  #isDemanded = false;
  /** Whether the last transition enables the feature. Undefined until the agent's start reaches the feature. */
  #target: boolean | undefined;
  /** Resolves when the last transition has ended. */
  #transitions: Promise<void> = Promise.resolve();
  #restarts = 0;
  /** Set from a missed update until the restart. */
  #cancelRestart: Cancel | undefined;

  constructor(feature: Feature, context: Omit<FeatureContext, "own">, links: RunnerLinks) {
    this.#feature = feature;
    this.#context = { ...context, own: (...cancels) => void this.#subscriptions.push(...cancels) };
    this.#links = links;
    for (const need of links.needs) need.#dependents.push(this);
  }

  get running(): RunningFeature | undefined {
    return this.#run?.running;
  }

  get isWanted(): boolean {
    const [feature, context] = [this.#feature, this.#context];
    if (feature.needs?.some((need) => typeof need === "string" && !profileOf(context.config)[need])) return false;
    if (!this.#links.needs.every(({ isWanted }) => isWanted)) return false;
    if (this.#isDemanded || this.running?.isBusy?.()) return true;
    if (feature.isEnabled?.(context.config) ?? feature.isInUse === undefined) return true;
    return this.#hasNeeds && feature.isInUse?.(context) === true;
  }

  get #hasNeeds(): boolean {
    return this.#links.needs.every(({ running }) => running !== undefined);
  }

  /** Starts the feature with the agent if it is wanted. Rejects if the agent must not run. */
  async start(): Promise<void> {
    if (!this.isWanted && this.#hasNeeds) this.#isDemanded = this.#feature.hasLeftovers?.(this.#context) === true;
    this.#target = this.isWanted;
    if (this.#target) await (this.#feature.isOptional ? this.follow() : this.#enable());
  }

  /** Starts the feature unless it is running. Rejects with a NetError `unavailable` if the first attempt fails. */
  async demand(): Promise<RunningFeature> {
    if (this.running !== undefined) return this.running;
    this.#isDemanded = true;
    await this.follow();
    if (this.running !== undefined) return this.running;
    const reason = this.#isClosed ? "the agent is stopping" : "the feature has not started";
    throw new NetError("unavailable", {
      tried: `use feature ${this.#feature.name}`,
      reason,
      remedy: "check `dcos-net status`",
    });
  }

  /** Follows a change of `isInUse` or `isBusy`. */
  refresh(): void {
    const canChange = this.#feature.isInUse !== undefined || this.running?.isBusy !== undefined;
    if (canChange && this.#target === !this.isWanted) void this.follow().then(this.#context.notifyStateChanged);
  }

  /** Enables or disables the feature as needed. A failure is reported and retried. */
  follow(): Promise<void> {
    const { retries } = this.#context;
    const { isWanted } = this;
    this.#target = isWanted;
    const describe = (enables: boolean): string => `${enables ? "enable" : "disable"} ${this.#feature.name}`;
    retries.cancel(describe(!isWanted));
    return retries.attempt(describe(isWanted), () =>
      this.#enqueue(() => (this.isWanted ? this.#enable() : this.#disable())),
    );
  }

  /** Calls a hook of the feature if it is running. Never throws. */
  notify(callHook: (running: RunningFeature) => void): void {
    const run = this.#run;
    if (run !== undefined) callSubscriber(() => callHook(run.running), run.clock);
  }

  /** Applies the live settings. A failure is reported and retried. */
  reload(): void {
    const { retries, config } = this.#context;
    if (this.isWanted) void retries.attempt(`reload ${this.#feature.name}`, () => this.running?.reload?.(config));
  }

  /** Stops the feature for good. Never rejects. */
  async close(reason: StopReason): Promise<void> {
    this.#isClosed = true;
    this.#cancelRestart?.();
    // A start must finish first. A removal may wait for another program, and must not delay the other features.
    if (this.#run === undefined && this.isWanted) await this.settle();
    await this.#stop(reason);
  }

  /** Waits for the pending transitions. Never rejects. */
  settle(): Promise<void> {
    return this.#awaitStop(() => this.#transitions);
  }

  listUnusedTables(): readonly string[] {
    const { tables = [] } = this.#feature;
    if (this.#isRemoved) return tables;
    return tables.filter((table) => this.running?.usesTable?.(table) === false);
  }

  async #enable(): Promise<void> {
    if (this.#run !== undefined || this.#isClosed) return;
    // A needed feature repeats the transition when it starts.
    if (!this.#hasNeeds) return;
    const context = this.#context;
    const scope = new AbortController();
    const clock = createFeatureClock(context, {
      feature: this.#feature.name,
      signal: scope.signal,
      restart: (error) => !scope.signal.aborted && this.#scheduleRestart(error),
    });
    this.#isRemoved = false;
    try {
      const running = await this.#feature.start({ ...context, clock });
      this.#run = { running, scope, clock, withdrawState: assignTemporarily(context.state, running.state ?? {}) };
      this.#links.onStarted(running);
      this.#isDemanded = false;
      for (const dependent of this.#dependents) if (dependent.#target !== undefined) void dependent.follow();
    } catch (error) {
      await this.#stop("failed");
      scope.abort();
      throw error;
    }
  }

  /** Only an optional feature without dependents can restart, because features keep references to the others. */
  #scheduleRestart(error: unknown): boolean {
    const { name, isOptional } = this.#feature;
    if (!isOptional || this.#dependents.length > 0 || this.#isClosed) return false;
    if (this.#cancelRestart !== undefined) return true;
    const { clock, log, retries } = this.#context;
    const [operation, problem] = [`apply an update in feature ${name}`, messageOf(error)];
    log.error("feature restart scheduled", { feature: name, problem, stack: stackOf(error) });
    retries.note(operation, problem);
    this.#cancelRestart = clock.schedule(backoffMs(RESTART_BACKOFF_MS, ++this.#restarts), async () => {
      await this.#enqueue(() => this.#stopForRestart());
      this.#cancelRestart = undefined;
      retries.note(operation, undefined);
      if (!this.#isClosed) await this.follow();
    });
    return true;
  }

  async #stopForRestart(): Promise<void> {
    if (this.#isClosed) return;
    // A feature that runs only because it is busy would otherwise be disabled, and lose its resources.
    this.#isDemanded ||= this.running?.isBusy?.() === true;
    await this.#stop("restart");
  }

  #enqueue(work: () => Promise<void>): Promise<void> {
    const transition = this.#transitions.then(work);
    this.#transitions = transition.catch(() => undefined);
    return transition;
  }

  async #disable(): Promise<void> {
    if (this.#isRemoved) return;
    const [feature, context] = [this.#feature, this.#context];
    if (this.#run !== undefined) {
      await Promise.all(this.#dependents.map((dependent) => dependent.follow()));
      await this.#stop("disabled");
      context.notifyStateChanged();
    }
    if (feature.disable !== undefined) await feature.disable(context);
    else await removeUnused(await listResources([feature], context, context.log), context.log);
    this.#isRemoved = true;
  }

  async #stop(reason: StopReason): Promise<void> {
    for (const cancel of this.#subscriptions.splice(0)) cancel();
    const run = this.#run;
    if (run === undefined) return;
    // A feature must not receive notifications once it begins to stop.
    this.#run = undefined;
    await this.#awaitStop(async () => run.running.stop?.(reason));
    run.scope.abort();
    // During a shutdown, the remaining features can still read the last state.
    if (!this.#isClosed) run.withdrawState();
  }

  async #awaitStop(work: () => Promise<void>): Promise<void> {
    const { clock, log } = this.#context;
    const { name } = this.#feature;
    const reason = `timed out after ${STOP_TIMEOUT_MS / 1000} s`;
    await withTimeLimit(STOP_TIMEOUT_MS, work(), clock, () =>
      Promise.reject(new NetError("timeout", { tried: `stop feature ${name}`, reason })),
    ).catch((error: unknown) => log.error("feature failed to stop", { feature: name, problem: messageOf(error) }));
  }
}

function assignTemporarily(target: object, fields: object): Cancel {
  const previous = Object.fromEntries(Reflect.ownKeys(fields).map((key) => [key, Reflect.get(target, key)]));
  Object.assign(target, fields);
  return () => void Object.assign(target, previous);
}
