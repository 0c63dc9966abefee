import type { Cancel } from "../lib/clock.ts";
import { messageOf } from "../lib/error.ts";
import { type Controller, startController } from "../lib/scheduling/controller.ts";
import { waitAtMost } from "../lib/scheduling/time-limit.ts";
import type { Services } from "../lib/services.ts";
import { isStorageError } from "../lib/storage/errors.ts";
import type { Config } from "./config.ts";
import type { Worker } from "./control.ts";
import { DesiredState, type PoolSource } from "./desired.ts";
import type { PortClaims } from "./listeners.ts";
import { type BalancerMetrics, newBalancerMetrics } from "./metric.ts";
import type { Listener, Pool } from "./pool.ts";
import { HaproxyProcess, type ProcessOptions } from "./process.ts";
import type { Refusal } from "./refusal.ts";
import { ReloadLimiter } from "./reload-limiter.ts";
import type { ResponseCounts } from "./server-state.ts";
import { validatePool } from "./validate.ts";
import { type Drift, RunningWorker } from "./worker.ts";
import type { ObservedServer } from "./worker-servers.ts";

/** Changes within this interval are applied together. */
const DEBOUNCE_MS = 3;
/** Minimum time between drift checks. A large pool takes longer to read, so its interval grows with its slots. */
const DRIFT_INTERVAL_MS = 5000;
const DRIFT_INTERVAL_PER_SLOT_MS = 1;
/** A status request can trigger a drift check after this fraction of the interval. */
const REFRESH_FRACTION = 0.05;
const MAX_REFRESH_WAIT_MS = 1000;
/** Both workers share the runtime socket for a moment, so a command right after a reload can reach the old one. */
const RELOAD_RECHECK_MS = 250;
const PORT_RETRY_MS = 500;
/** HAProxy can accept a rejected definition later, for example after a missing file appears. */
const REJECTION_RETRY_MS = 30_000;
/** A restart closes all connections, so a process that exists has this long to respond. */
const UNRESPONSIVE_MS = 15_000;
/** systemd has this long to restart HAProxy, so that the agent's own start does not interrupt it. */
const UNIT_RESTART_MS = 2000;
/** Maximum time that task changes stay unsaved. */
const SAVE_INTERVAL_MS = 5000;
const FIRST_RETRY_MS = 250;
const MAX_RETRY_MS = 5000;

/** Synchronizes runtime state other than servers and routes, such as certificates. */
export interface RuntimeSync {
  /** Called when a new worker has started and loaded its state from disk. */
  reset(): void;
  sync(): Promise<void>;
}

export interface BalancerOptions extends ProcessOptions, Pick<Services, "log" | "random"> {
  readonly source: PoolSource;
  readonly claims: PortClaims;
  readonly runtimeSync?: RuntimeSync;
  /** Called when the load balancer's status may have changed. */
  readonly onChange: () => void;
}

/**
 * Reconciles one HAProxy with its pool. Each pass first applies everything that the runtime API allows, so a delayed or
 * failing reload never holds up task changes or removals. It then reloads if the configuration still differs.
 */
export class Balancer {
  readonly metrics: BalancerMetrics = newBalancerMetrics();
  readonly #options: BalancerOptions;
  readonly #controller: Controller;
  readonly #process: HaproxyProcess;
  readonly #desired: DesiredState;
  readonly #reloadLimiter: ReloadLimiter;
  /** New access rules have their own budget, so that other changes cannot delay them. */
  readonly #accessReloadLimiter: ReloadLimiter;
  #restricted: ReadonlySet<string> = new Set();
  /** Undefined until the reconciler has attached to HAProxy, and after an error. */
  #worker: RunningWorker | undefined;
  readonly #changedBackends = new Set<string>();
  #isPoolNew = true;
  #needsReload = false;
  #isReloadForced = false;
  /** The time at which the installed files must be updated, or undefined if they are current. */
  #saveAt: number | undefined;
  #saveFailure: string | undefined;
  #unresponsiveSince: number | undefined;
  #pendingSince: number | undefined;
  #newestAt: number | undefined;
  #timer: Cancel | undefined;
  #unwatch: Cancel | undefined;
  /** True from the master's exit or reload until the next drift check. */
  #hasMasterEnded = false;
  #drift = { checkedAt: 0, intervalMs: 0, isRequested: false };
  #validatedAt = 0;
  #reloadFailure: { readonly message: string; readonly retryAt: number } | undefined;
  #failure: string | undefined;
  #onUpdate = (): void => {};
  #nextPass: PromiseWithResolvers<void> | undefined;

  constructor(options: BalancerOptions) {
    const { clock, random } = options;
    this.#options = options;
    this.#process = new HaproxyProcess(options);
    this.#desired = new DesiredState({ ...options, probe: options.host.probe });
    this.#reloadLimiter = new ReloadLimiter(clock);
    this.#accessReloadLimiter = new ReloadLimiter(clock);
    this.#controller = startController(clock, {
      name: `haproxy/${options.name}`,
      run: () => this.#runPass(),
      pace: DRIFT_INTERVAL_MS,
      minGapMs: DEBOUNCE_MS,
      backoff: { first: FIRST_RETRY_MS, max: MAX_RETRY_MS },
      random,
      onFailure: (error) => this.#handleFailure(error),
    });
  }

  /** The error from the last reconciliation, reload or file update, if it failed. */
  get failure(): string | undefined {
    return this.#failure ?? this.#reloadFailure?.message ?? this.#saveFailure;
  }

  /** Unix time of the last change notification in milliseconds, or undefined if none has arrived. */
  get newestAt(): number | undefined {
    return this.#newestAt;
  }

  get refusals(): readonly Refusal[] {
    return this.#desired.refusals;
  }

  /** True if HAProxy has every change so far, except for the refusals. */
  get isApplied(): boolean {
    return this.#worker !== undefined && this.#pendingSince === undefined && !this.#needsReload;
  }

  /** The listeners that accept connections, or undefined if HAProxy's state is unknown. */
  get listeners(): readonly Listener[] | undefined {
    return this.#worker?.open;
  }

  /** Returns the desired pool, including the servers of its targets. */
  pool(): Pool {
    return this.#options.source.pool();
  }

  /** Lists the current worker and any old workers that are still draining connections. */
  async workers(): Promise<readonly Worker[]> {
    return (await this.#options.control.processes()).workers;
  }

  readResponseCounts(): Promise<ReadonlyMap<string, ResponseCounts>> {
    return this.#options.control.readResponseCounts();
  }

  /** Returns a backend's servers as last read from HAProxy, or undefined if HAProxy has no such backend. */
  serversOf(backend: string): ReadonlyMap<string, ObservedServer> | undefined {
    return this.#worker?.servers.observe(backend);
  }

  /** Returns the installed configuration file, which can contain password hashes. */
  configText(): string | undefined {
    if (this.#saveAt !== undefined) this.#save();
    return this.#process.readText();
  }

  /** Schedules a reconciliation of the servers in `backends`, and of the whole pool if `isPoolNew` is true. */
  change(backends: Iterable<string>, isPoolNew: boolean): void {
    for (const backend of backends) this.#changedBackends.add(backend);
    this.#isPoolNew ||= isPoolNew;
    this.#pendingSince ??= this.#options.clock.monotonic();
    this.#newestAt = this.#options.clock.now();
    this.#onUpdate();
    this.#controller.request();
  }

  /** Schedules a reload even if the configuration is unchanged. */
  reload(): void {
    this.#isReloadForced = true;
    this.change([], true);
  }

  /** Reads HAProxy's state, unless the last read is recent. Waits for at most one second. */
  async refresh(): Promise<void> {
    const { clock } = this.#options;
    const isRecent = clock.monotonic() - this.#drift.checkedAt < this.#drift.intervalMs * REFRESH_FRACTION;
    if (isRecent && this.isApplied) return;
    this.#drift.isRequested ||= !isRecent;
    this.#nextPass ??= Promise.withResolvers();
    this.#controller.request();
    await waitAtMost(MAX_REFRESH_WAIT_MS, this.#nextPass.promise, clock);
  }

  /** Stops reconciling and leaves HAProxy running. */
  async stop(): Promise<void> {
    await this.#controller.stop();
    this.#timer?.();
    this.#unwatch?.();
    this.#options.source.stop?.();
    this.#options.claims.set(this.#options.name, []);
    if (this.#saveAt !== undefined) this.#save();
  }

  async #runPass(): Promise<void> {
    const waiting = this.#nextPass;
    this.#nextPass = undefined;
    try {
      await this.#reconcile();
    } finally {
      waiting?.resolve();
    }
  }

  async #reconcile(): Promise<void> {
    const { clock, onChange } = this.#options;
    if (this.#worker !== undefined && this.#isDriftCheckDue()) await this.#detectDrift(this.#worker);
    if (this.#worker === undefined) await this.#attachOrStart();
    await this.#retryRefusals();
    await this.#applyAtRuntime();
    if (this.#needsReload && this.#getReloadDelay() === 0) await this.#tryReload();
    await this.#options.runtimeSync?.sync();
    this.#failure = undefined;
    if (this.#pendingSince !== undefined && !this.#isPoolNew && this.#changedBackends.size === 0) {
      this.metrics.lastDelayMs = clock.monotonic() - this.#pendingSince;
      this.metrics.longestDelayMs = Math.max(this.metrics.longestDelayMs, this.metrics.lastDelayMs);
      this.#pendingSince = undefined;
    }
    if (clock.monotonic() >= (this.#saveAt ?? Number.POSITIVE_INFINITY)) this.#save();
    this.#watchMaster();
    this.#scheduleNextPass();
    onChange();
  }

  #watchMaster(): void {
    this.#unwatch ??= this.#options.host.watch((wasRunning) => {
      this.#unwatch = undefined;
      // A missing master socket must not cause a busy loop.
      if (!wasRunning) return;
      this.#hasMasterEnded = true;
      this.#controller.request();
    });
  }

  #scheduleNextPass(): void {
    const { clock } = this.#options;
    const delay = Math.min(
      this.#drift.checkedAt + this.#drift.intervalMs - clock.monotonic(),
      ...(this.#isPoolNew || this.#changedBackends.size > 0 ? [0] : []),
      ...(this.#needsReload ? [this.#getReloadDelay()] : []),
      ...(this.#desired.hasBlockedPorts ? [PORT_RETRY_MS] : []),
    );
    this.#timer?.();
    this.#timer = clock.schedule(Math.max(0, delay), () => this.#controller.request());
  }

  #handleFailure(error: unknown): void {
    this.#failure = this.#logOnce(error, this.#failure);
    this.#worker = undefined;
    this.#options.onChange();
  }

  /** Logs an error unless it repeats the previous one. Returns its message. */
  #logOnce(error: unknown, previous: string | undefined): string {
    const { log, name } = this.#options;
    const problem = messageOf(error);
    if (problem !== previous) log.error("balancer not as it should be", { pool: name, problem });
    return problem;
  }

  /** Reads the state of the running HAProxy, or starts HAProxy if it does not respond. */
  async #attachOrStart(): Promise<void> {
    const { source, host, log, name } = this.#options;
    await source.prepare?.();
    const found = await this.#findWorker();
    if (found === undefined || (host.runsOtherProgram() && (await this.#canSwitchProgram()))) {
      // A process that does not respond can still hold the ports.
      await host.stop();
      await this.#loadPool(undefined).catch(async (error: unknown) => {
        // The last saved configuration is better than none. The next pass attaches and updates the servers.
        if (isStorageError(error) && this.#process.readInstalled() !== undefined) await host.start();
        throw error;
      });
      log.info("balancer started", { pool: name, backends: this.#worker?.servers.backends.size ?? 0 });
      return;
    }
    const installed = this.#process.readInstalled();
    // If the file does not describe the worker, its listeners are unknown until the forced reload.
    const config = installed?.structure === found.structure ? installed : { structure: found.structure, sections: [] };
    const worker = await this.#adopt(found.pid, config);
    this.#saveAt = 0;
    log.info("balancer met", { pool: name, backends: worker.servers.backends.size });
  }

  /** Returns undefined if HAProxy must be started. Throws while a running HAProxy may still recover. */
  async #findWorker(): Promise<(Pick<RunningWorker, "pid"> & Pick<Config, "structure">) | undefined> {
    const { control, host, clock } = this.#options;
    const found = await control.identify().catch(async (error: unknown) => {
      this.#unresponsiveSince ??= clock.monotonic();
      const silentMs = clock.monotonic() - this.#unresponsiveSince;
      if (silentMs < UNIT_RESTART_MS && (await host.isRestarting())) throw error;
      if (silentMs < UNRESPONSIVE_MS && (await host.isRunning())) throw error;
      return undefined;
    });
    this.#unresponsiveSince = undefined;
    return found;
  }

  /** If the new executable does not work, the old process keeps serving, and a forced reload reports the error. */
  async #canSwitchProgram(): Promise<boolean> {
    const error = await this.#validate(false).then(() => undefined, messageOf);
    this.#isReloadForced ||= error !== undefined;
    return error === undefined;
  }

  async #adopt(pid: number, config: Config): Promise<RunningWorker> {
    const worker = new RunningWorker(pid, config, { control: this.#options.control, probe: this.#options.host.probe });
    await this.#readState(worker);
    this.#options.runtimeSync?.reset();
    this.#worker = worker;
    this.#isPoolNew = true;
    return worker;
  }

  #isDriftCheckDue(): boolean {
    const { checkedAt, intervalMs, isRequested } = this.#drift;
    if (isRequested || this.#hasMasterEnded) return true;
    return this.#options.clock.monotonic() + DEBOUNCE_MS >= checkedAt + intervalMs;
  }

  async #readState(worker: RunningWorker): Promise<Drift> {
    const checkedAt = this.#options.clock.monotonic();
    const drift = await worker.read();
    const slots = [...worker.servers.layout.values()].reduce((sum, { length }) => sum + length, 0);
    const intervalMs = Math.max(DRIFT_INTERVAL_MS, DRIFT_INTERVAL_PER_SLOT_MS * slots);
    this.#drift = { checkedAt, intervalMs, isRequested: false };
    return drift;
  }

  /** Reads HAProxy's state and schedules the repair of any change that another program has made. */
  async #detectDrift(worker: RunningWorker): Promise<void> {
    const { control, log, name, onChange } = this.#options;
    const hasMasterEnded = this.#hasMasterEnded;
    this.#hasMasterEnded = false;
    const found = await control.identify().catch(() => undefined);
    if (found?.pid !== worker.pid) {
      this.#worker = undefined;
      if (found !== undefined) return;
      this.#failure = this.#logOnce(new Error("HAProxy has exited or does not respond"), this.#failure);
      onChange();
      return;
    }
    const { backends, pool } = await this.#readState(worker);
    // A worker outlives a killed master for a moment.
    if (hasMasterEnded) this.#drift.intervalMs = RELOAD_RECHECK_MS;
    // An update reads its backend back, so an earlier foreign change may not appear as a difference here.
    for (const backend of worker.servers.backends.keys()) this.#changedBackends.add(backend);
    this.#isPoolNew ||= pool;
    this.metrics.repairs += backends.length;
    if (pool || backends.length > 0)
      log.warn("foreign change of a balancer", { pool: name, backends: backends.length });
  }

  async #retryRefusals(): Promise<void> {
    if (this.#desired.hasFreedPort(this.#worker)) this.#isPoolNew = true;
    if (!this.#desired.hasRejections || this.#options.clock.monotonic() - this.#validatedAt < REJECTION_RETRY_MS)
      return;
    // The rejections stay in effect if the check cannot run.
    await this.#validate(true).catch(() => {});
    this.#isPoolNew = true;
  }

  /** Applies the changes that need no reload, and determines whether a reload is needed. */
  async #applyAtRuntime(): Promise<void> {
    const worker = this.#worker;
    if (worker === undefined) return;
    if (!this.#isPoolNew) return this.#syncServers(worker);
    this.#isPoolNew = false;
    await this.#options.source.prepare?.();
    const pool = this.#desired.update(worker);
    const { needsReload, pending, restricted } = this.#desired.compare(worker);
    this.#restricted = restricted;
    this.#needsReload = needsReload || this.#isReloadForced;
    if (!this.#needsReload) this.#reloadFailure = undefined;
    const { backends } = worker.servers;
    // The new tenant must not get the requests for its predecessor's hostnames, so remove those routes first.
    let routeChanges = this.#desired.hasNewTenant() ? await worker.routes.sync(pool, () => false) : 0;
    // Fill a backend before routing to it, and empty a backend after its last route is gone.
    for (const backend of backends.keys()) if (pool.backends.has(backend)) this.#changedBackends.add(backend);
    await this.#syncServers(worker);
    routeChanges += await worker.routes.sync(pool, (name) => backends.has(name) && !pending.has(name));
    this.metrics.routeChanges += routeChanges;
    if (routeChanges > 0) this.#saveAt = 0;
    await worker.closeUnused(pool);
    for (const backend of backends.keys()) if (!pool.backends.has(backend)) this.#changedBackends.add(backend);
    await this.#syncServers(worker);
  }

  async #syncServers(worker: RunningWorker): Promise<void> {
    const source = this.#desired.serverSource(worker, this.#restricted);
    let needsSlots = false;
    for (const name of this.#changedBackends) {
      // A newer pool may have access rules for these servers, so compare that pool first.
      if (this.#isPoolNew) break;
      // Remove the backend from the set first, so that a change during the update is not lost.
      this.#changedBackends.delete(name);
      const { changes, isComplete } = await worker.servers.sync(name, source);
      needsSlots ||= !isComplete;
      if (changes === 0) continue;
      this.metrics.changes += changes;
      this.#saveAt ??= this.#options.clock.monotonic() + SAVE_INTERVAL_MS;
    }
    this.#isPoolNew ||= needsSlots && !this.#needsReload;
  }

  #selectLimiter(): ReloadLimiter {
    const isUrgent = this.#restricted.size > 0 && this.#accessReloadLimiter.wait() < this.#reloadLimiter.wait();
    return isUrgent ? this.#accessReloadLimiter : this.#reloadLimiter;
  }

  #getReloadDelay(): number {
    return Math.max(
      this.#selectLimiter().wait(),
      (this.#reloadFailure?.retryAt ?? 0) - this.#options.clock.monotonic(),
    );
  }

  /** Reports a failed reload instead of throwing, so that the current worker keeps following its tasks. */
  async #tryReload(): Promise<void> {
    const old = this.#worker;
    try {
      await this.#loadPool(old);
      this.#reloadFailure = undefined;
    } catch (error) {
      if (this.#worker !== old) throw error;
      this.metrics.failedReloads += 1;
      const message = this.#logOnce(error, this.#reloadFailure?.message);
      this.#reloadFailure = { message, retryAt: this.#options.clock.monotonic() + MAX_RETRY_MS };
      // Restore the file, so that HAProxy can still restart.
      this.#save();
      this.#drift.isRequested = true;
    }
    await this.#applyAtRuntime();
  }

  /** Validates the pool and loads it into a new worker that replaces `old`. */
  async #loadPool(old: RunningWorker | undefined): Promise<void> {
    const { control, clock, log, name } = this.#options;
    const startedAt = clock.monotonic();
    const isForced = this.#isReloadForced;
    this.#desired.update(old);
    const valid = await this.#validate(false);
    // The held and failed servers of the next worker depend on current check results.
    await old?.servers.read();
    this.#desired.update(old);
    this.#isPoolNew = true;
    if (old !== undefined && !isForced && !this.#desired.compare(old).needsReload) return;
    const next = this.#desired.planWorker(valid, old);
    if (old !== undefined) {
      this.#selectLimiter().take();
      this.metrics.reloads += 1;
    }
    const pid = await (old === undefined ? this.#process.start(next) : this.#process.reload(next, old.pid));
    if (isForced) this.#isReloadForced = false;
    this.#worker = undefined;
    await control.run(next.commands);
    const worker = await this.#adopt(pid, next.config);
    this.#desired.update(worker);
    const source = this.#desired.serverSource(worker, this.#desired.compare(worker).restricted);
    for (const backend of worker.servers.backends.keys())
      await worker.servers.sync(backend, source, next.down.get(backend));
    // The installed file has held servers, which would get no traffic if HAProxy restarted without the agent.
    this.#save();
    if (old === undefined) return;
    this.#drift.intervalMs = RELOAD_RECHECK_MS;
    log.info("balancer reloaded", { pool: name, ms: Math.round(clock.monotonic() - startedAt) });
  }

  /** Keeps applying changes during validation, which takes seconds for a large pool. */
  async #validate(retriesRejected: boolean): Promise<Pool> {
    const { host, clock } = this.#options;
    this.#validatedAt = clock.monotonic();
    let isDone = false;
    const result = this.#desired.validate(this.#worker, retriesRejected, (pool) =>
      validatePool(pool, { ...this.#options, check: host.check }),
    );
    const finished = Promise.allSettled([result]).then(() => {
      isDone = true;
    });
    try {
      while (!isDone) {
        const update = Promise.withResolvers<void>();
        this.#onUpdate = update.resolve;
        await this.#applyAtRuntime();
        await Promise.race([finished, update.promise]);
      }
    } finally {
      this.#onUpdate = () => {};
      await finished;
    }
    return result;
  }

  /** Writes the worker's state, so that HAProxy can restart without the agent. A full disk must not stop updates. */
  #save(): void {
    const worker = this.#worker;
    if (worker === undefined || worker.config.sections.length === 0) return;
    try {
      this.#process.install({ config: worker.config, layout: worker.servers.layout, maps: worker.routes.maps });
      [this.#saveAt, this.#saveFailure] = [undefined, undefined];
    } catch (error) {
      this.#saveAt = this.#options.clock.monotonic() + SAVE_INTERVAL_MS;
      this.#saveFailure = this.#logOnce(error, this.#saveFailure);
    }
  }
}
