import type { Cancel, Clock } from "../lib/clock.ts";
import { messageOf, NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import type { Log } from "../lib/log.ts";
import { type Loop, startLoop } from "../lib/loop.ts";
import { buildConfig, type Config, readConfig, renderConfigFile } from "./config.ts";
import type { Control, Worker } from "./control.ts";
import { type HaproxyEnvironment, MAPS, type MapName, mapFile } from "./environment.ts";
import { type BalancerMetrics, newBalancerMetrics } from "./metric.ts";
import { type Backend, endpointOf, type Frontend, type Pool } from "./pool.ts";
import { findRejectedBackend, withoutBackend } from "./rejected-backend.ts";
import { ReloadLimiter } from "./reload-limiter.ts";
import { buildMaps, type Maps, type RoutingState, renderMap } from "./routes.ts";
import { computeSlotCount, planSlots, type Slot } from "./slots.ts";

/** Changes within this interval are applied together. */
const DEBOUNCE_MS = 3;
/** A reload fails if the new worker has not taken over within this time. */
const RELOAD_TIMEOUT_MS = 30_000;
const WORKER_POLL_MS = 20;
/**
 * Minimum time between drift checks. If a check is slow, the interval grows to `DRIFT_INTERVAL_FACTOR` times the
 * duration of the check.
 */
const DRIFT_INTERVAL_MS = 5000;
const DRIFT_INTERVAL_FACTOR = 100;
const FIRST_RETRY_MS = 250;
const MAX_RETRY_MS = 5000;

/** The host operations that a load balancer needs. */
export interface PoolHost {
  /** Returns HAProxy's errors for a configuration file, or undefined if the file is valid. */
  readonly check: (file: string) => Promise<string | undefined>;
  /** Starts the pool's HAProxy if it is not running. */
  readonly start: () => Promise<void>;
  /** Returns true if the port is available. An empty address means all addresses. */
  readonly isFree: (address: string, port: number) => boolean;
}

/** Provides the load balancer's desired state. */
export interface PoolSource {
  readonly pool: () => Pool;
  readonly backend: (name: string) => Backend | undefined;
}

/** Synchronizes runtime state other than servers and routes, such as certificates. */
export interface RuntimeSync {
  /** Called when a new worker has started and loaded its state from disk. */
  reset(): void;
  sync(): Promise<void>;
}

export interface BalancerOptions {
  readonly name: string;
  readonly environment: HaproxyEnvironment;
  readonly control: Control;
  readonly host: PoolHost;
  readonly source: PoolSource;
  readonly runtimeSync?: RuntimeSync;
  readonly files: Files;
  readonly clock: Clock;
  readonly random: () => number;
  readonly log: Log;
  /** Called when the load balancer's status may have changed. */
  readonly onChange: () => void;
}

/** A configured part of the pool that cannot be served. */
export interface Refusal {
  readonly backend: string;
  readonly problem: string;
  readonly remedy: string;
}

/**
 * Reconciles one HAProxy with its pool. Server and route changes use the runtime API. Only changes that the API cannot
 * apply cause a reload.
 */
export class Balancer {
  readonly metrics: BalancerMetrics = newBalancerMetrics();
  readonly #options: BalancerOptions;
  readonly #loop: Loop;
  /** The running configuration. Undefined until the reconciler has attached to HAProxy. */
  #runningConfig: Config | undefined;
  readonly #sections = new Set<string>();
  #slots = new Map<string, readonly (Slot | undefined)[]>();
  #maps: Partial<Record<MapName, string>> = {};
  readonly #changedBackends = new Set<string>();
  #isPoolNew = true;
  #pendingSince: number | undefined;
  #newestAt: number | undefined;
  #reloadTimer: Cancel | undefined;
  #nextDriftCheckAt = 0;
  readonly #reloadLimiter: ReloadLimiter;
  #areServersSaved = true;
  #onUpdate = (): void => {};
  #failure: string | undefined;
  #refusals: readonly Refusal[] = [];

  constructor(options: BalancerOptions) {
    const { clock, random } = options;
    this.#options = options;
    this.#reloadLimiter = new ReloadLimiter(clock);
    this.#loop = startLoop({
      run: () => this.#reconcile(),
      clock,
      random,
      minGapMs: DEBOUNCE_MS,
      maxGapMs: DRIFT_INTERVAL_MS,
      firstRetryMs: FIRST_RETRY_MS,
      maxRetryMs: MAX_RETRY_MS,
      onFailure: (error) => this.#handleFailure(error),
    });
  }

  /** The error from the last reconciliation, if it failed. */
  get failure(): string | undefined {
    return this.#failure;
  }

  /** Unix time of the last change notification in milliseconds, or undefined if none has arrived. */
  get newestAt(): number | undefined {
    return this.#newestAt;
  }

  get refusals(): readonly Refusal[] {
    return this.#refusals;
  }

  /** Lists the current worker and any old workers that are still draining connections. */
  workers(): Promise<readonly Worker[]> {
    return this.#options.control.workers();
  }

  /** Returns a backend's slots as last read from HAProxy, or undefined if HAProxy has no such backend. */
  slotsOf(backend: string): readonly (Slot | undefined)[] | undefined {
    return this.#slots.get(backend);
  }

  /** Schedules a reconciliation of the servers in `backends`, and of the whole pool if `isPoolNew` is true. */
  change(backends: Iterable<string>, isPoolNew: boolean): void {
    for (const backend of backends) this.#changedBackends.add(backend);
    this.#isPoolNew ||= isPoolNew;
    this.#pendingSince ??= this.#options.clock.monotonic();
    this.#newestAt = this.#options.clock.now();
    this.#onUpdate();
    this.#loop.request();
  }

  /** Stops reconciling and leaves HAProxy running. */
  async stop(): Promise<void> {
    this.#reloadTimer?.();
    await this.#loop.stop();
    if (!this.#areServersSaved) this.#saveServers();
  }

  async #reconcile(): Promise<void> {
    const { clock } = this.#options;
    const pendingSince = this.#pendingSince;
    this.#pendingSince = undefined;
    if (this.#runningConfig === undefined) await this.#attachOrStart();
    else if (clock.monotonic() >= this.#nextDriftCheckAt) await this.#detectDrift();
    if (this.#isPoolNew) await this.#syncPool();
    await this.#syncServers();
    await this.#options.runtimeSync?.sync();
    this.#failure = undefined;
    if (pendingSince !== undefined) {
      this.metrics.lastDelayMs = clock.monotonic() - pendingSince;
      this.metrics.longestDelayMs = Math.max(this.metrics.longestDelayMs, this.metrics.lastDelayMs);
    } else if (!this.#areServersSaved) this.#saveServers();
    this.#options.onChange();
  }

  #handleFailure(error: unknown): void {
    const failure = messageOf(error);
    // Do not log the same error on every retry.
    if (failure !== this.#failure) {
      this.#options.log.error("balancer not as it should be", { pool: this.#options.name, problem: failure });
    }
    this.#failure = failure;
    this.#runningConfig = undefined;
    this.#options.onChange();
  }

  /** Reads the state of the running HAProxy, or starts HAProxy if it does not respond. */
  async #attachOrStart(): Promise<void> {
    const { control, files, environment, log, name } = this.#options;
    this.#isPoolNew = true;
    const structure = await control.structure().catch(() => undefined);
    if (structure === undefined) return this.#start();
    const bytes = files.read(environment.config);
    const found = bytes && readConfig(new TextDecoder().decode(bytes));
    // If the running configuration no longer matches the file, force a reload.
    this.#setRunning(found?.structure === structure ? found : { structure, sections: [] });
    this.#slots = await control.slots();
    for (const backend of this.#slots.keys()) this.#changedBackends.add(backend);
    this.#maps = {};
    this.#scheduleDriftCheck(0);
    log.info("balancer met", { pool: name, backends: this.#slots.size });
  }

  async #start(): Promise<void> {
    const { host, log, name } = this.#options;
    this.#slots = new Map();
    this.#setRunning({ structure: "", sections: [] });
    const config = await this.#writeConfig();
    await host.start();
    await this.#waitForWorker(config);
    log.info("balancer started", { pool: name, backends: this.#slots.size });
  }

  #setRunning(config: Config): void {
    this.#options.runtimeSync?.reset();
    this.#runningConfig = config;
    this.#sections.clear();
    for (const section of config.sections) this.#sections.add(section);
  }

  /** Compares HAProxy's state with the last applied state and marks any differing backends for repair. */
  async #detectDrift(): Promise<void> {
    const { control, clock, log, name } = this.#options;
    const startedAt = clock.monotonic();
    if ((await control.structure()) !== this.#runningConfig?.structure) return this.#attachOrStart();
    const found = await control.slots();
    const differing = [...found].filter(([backend, slots]) => {
      return JSON.stringify(normalizeSlots(slots)) !== JSON.stringify(normalizeSlots(this.#slots.get(backend) ?? []));
    });
    for (const [backend, slots] of differing) {
      this.#slots.set(backend, slots);
      this.#changedBackends.add(backend);
    }
    this.metrics.repairs += differing.length;
    if (differing.length > 0) log.warn("foreign change of a balancer", { pool: name, backends: differing.length });
    this.#scheduleDriftCheck(clock.monotonic() - startedAt);
  }

  #scheduleDriftCheck(elapsedMs: number): void {
    this.#nextDriftCheckAt =
      this.#options.clock.monotonic() + Math.max(DRIFT_INTERVAL_MS, DRIFT_INTERVAL_FACTOR * elapsedMs) - DEBOUNCE_MS;
  }

  /** Applies changes to routes, options and the set of backends. */
  async #syncPool(): Promise<void> {
    const { source, clock } = this.#options;
    this.#isPoolNew = false;
    const pool = source.pool();
    const { sections } = this.#buildConfig(pool);
    if (sections.every((section) => this.#sections.has(section))) this.#refusals = [];
    else if (this.#reloadLimiter.wait() === 0) await this.#reload();
    else {
      this.#isPoolNew = true;
      this.#reloadTimer?.();
      this.#reloadTimer = clock.schedule(this.#reloadLimiter.wait(), () => {
        this.#reloadTimer = undefined;
        this.#loop.request();
      });
    }
    await this.#syncRoutes(pool);
  }

  #buildConfig(pool: Pool): Config {
    const count = ({ name, servers }: Backend): number =>
      computeSlotCount(servers.length, this.#slots.get(name)?.length ?? 0);
    return buildConfig(pool, this.#options.environment, count);
  }

  /** Updates the maps, omitting routes to backends that HAProxy does not have yet. */
  async #syncRoutes(pool: Pool): Promise<void> {
    const { control, files, environment } = this.#options;
    const maps = buildMaps(this.#filterLoadedRoutes(pool));
    for (const name of MAPS) {
      const text = renderMap(maps[name]);
      if (this.#maps[name] === text) continue;
      await control.setMap(name, maps[name]);
      files.replace(mapFile(environment, name), text, 0o644);
      this.#maps[name] = text;
      this.metrics.routeChanges += 1;
    }
  }

  #filterLoadedRoutes({ routes, applications, challenges = new Map() }: Pool): RoutingState {
    const has = (backend: string): boolean => this.#slots.has(backend);
    return {
      routes: routes.filter(({ backend }) => has(backend)),
      applications: new Map([...applications].filter(([, backend]) => has(backend))),
      challenges,
    };
  }

  async #syncServers(): Promise<void> {
    const { source, control } = this.#options;
    for (const name of this.#changedBackends) {
      // Remove the backend from the set first, so that a change during the update is not lost.
      this.#changedBackends.delete(name);
      const slots = this.#slots.get(name);
      const { steps, left } = planSlots(slots ?? [], source.backend(name)?.servers ?? []);
      if (left > 0) this.#isPoolNew = true;
      if (slots !== undefined && steps.length > 0) {
        this.#slots.set(name, await control.change(name, steps));
        this.metrics.changes += steps.length;
        this.#areServersSaved = false;
      }
    }
    if (this.#isPoolNew && this.#reloadTimer === undefined) this.#loop.request();
  }

  /** Starts a new worker that inherits the listening sockets while the old worker drains. */
  async #reload(): Promise<void> {
    const { control, clock, log, name, files, environment } = this.#options;
    const startedAt = clock.monotonic();
    const before = files.read(environment.config);
    const config = await this.#writeConfig();
    if (config.structure === this.#runningConfig?.structure) return;
    this.#reloadLimiter.take();
    this.metrics.reloads += 1;
    try {
      await control.reload();
      await this.#waitForWorker(config);
    } catch (error) {
      this.metrics.failedReloads += 1;
      // Restore the previous file, so that HAProxy can still restart.
      if (before !== undefined) files.replace(environment.config, before, 0o600);
      throw error;
    }
    log.info("balancer reloaded", { pool: name, ms: Math.round(clock.monotonic() - startedAt) });
  }

  /** Validates and writes the configuration file. Omits any backend that HAProxy rejects. */
  async #writeConfig(): Promise<Config> {
    const { source, environment, files, host } = this.#options;
    const refusals: Refusal[] = [];
    let pool = this.#withFreePorts(source.pool(), refusals);
    const candidate = `${environment.config}.new`;
    for (;;) {
      const config = this.#buildConfig(pool);
      this.#writeMaps(buildMaps(pool));
      const text = renderConfigFile(config, this.#planLayout(pool));
      files.replace(candidate, text, 0o600);
      const errors = await this.#syncServersDuring(host.check(candidate));
      if (errors === undefined) {
        // Recompute the slots, because tasks may have changed during validation.
        files.replace(environment.config, renderConfigFile(config, this.#planLayout(pool)), 0o600);
        files.remove(candidate);
        this.#refusals = refusals;
        return config;
      }
      const rejected = findRejectedBackend(errors, text, pool);
      if (rejected === undefined) {
        throw new NetError("invalid", { tried: `configure pool ${this.#options.name}`, said: errors.slice(0, 500) });
      }
      const problem = `HAProxy rejected the backend: ${errors.slice(0, 300)}`;
      refusals.push({ backend: rejected, problem, remedy: "check the backend's labels or pool definition" });
      pool = withoutBackend(pool, rejected);
    }
  }

  #writeMaps(maps: Maps): void {
    const { files, environment } = this.#options;
    files.makeDirectory(environment.maps, 0o755);
    for (const name of MAPS) {
      this.#maps[name] = renderMap(maps[name]);
      files.replace(mapFile(environment, name), renderMap(maps[name]), 0o644);
    }
  }

  /** Omits frontends whose port is in use, because a single bind failure prevents a worker from starting. */
  #withFreePorts(pool: Pool, refusals: Refusal[]): Pool {
    const boundAddresses = new Set(
      [...this.#sections].flatMap((section) => /^ {2}bind (\S+)/m.exec(section)?.[1] ?? []),
    );
    const isAlreadyBound = ({ port }: Frontend): boolean =>
      [...boundAddresses].some((bound) => bound.endsWith(`:${port}`));
    const frontends = pool.frontends.filter((frontend) => {
      const { address, port, fallback = frontend.name } = frontend;
      if (isAlreadyBound(frontend) || this.#options.host.isFree(address, port)) return true;
      const problem = `port ${port} on this node is in use by another program`;
      refusals.push({ backend: fallback, problem, remedy: "stop that program, or choose another port" });
      return false;
    });
    return { ...pool, frontends };
  }

  /** Returns a new worker's initial slots: the current assignments, plus capacity for new servers. */
  #planLayout(pool: Pool): Map<string, readonly (Slot | undefined)[]> {
    return new Map(
      [...pool.backends.keys()].map((name) => {
        const servers = this.#options.source.backend(name)?.servers ?? [];
        const slots = this.#slots.get(name) ?? [];
        const count = computeSlotCount(pool.backends.get(name)?.servers.length ?? 0, slots.length);
        return [
          name,
          planSlots(
            Array.from({ length: count }, (_, index) => slots[index]),
            servers,
          ).after,
        ] as const;
      }),
    );
  }

  /** Keeps applying server changes while a slow operation runs. */
  async #syncServersDuring<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const done = work.finally(() => {
      isDone = true;
    });
    while (!isDone) {
      const update = Promise.withResolvers<void>();
      this.#onUpdate = update.resolve;
      if (this.#runningConfig !== undefined && this.#runningConfig.sections.length > 0) await this.#syncServers();
      await Promise.race([done, update.promise]);
    }
    this.#onUpdate = () => {};
    return done;
  }

  /** Waits until a worker runs this configuration, then reads its slots. */
  async #waitForWorker(config: Config): Promise<void> {
    const { control, clock, name } = this.#options;
    const startedAt = clock.monotonic();
    while ((await control.structure().catch(() => undefined)) !== config.structure) {
      if (clock.monotonic() - startedAt > RELOAD_TIMEOUT_MS) {
        throw new NetError("timeout", {
          tried: `load the HAProxy configuration for pool ${name}`,
          said: `no worker loaded the configuration within ${RELOAD_TIMEOUT_MS / 1000} s`,
          remedy: "check the HAProxy log with `journalctl -t haproxy`",
        });
      }
      const { promise, resolve } = Promise.withResolvers<void>();
      clock.schedule(WORKER_POLL_MS, resolve);
      await promise;
    }
    this.#slots = await control.slots();
    this.#setRunning(config);
    for (const backend of this.#slots.keys()) this.#changedBackends.add(backend);
    this.#scheduleDriftCheck(0);
    this.#areServersSaved = true;
  }

  /** Writes the current servers to haproxy.cfg, so that HAProxy can restart correctly without the agent. */
  #saveServers(): void {
    if (this.#runningConfig === undefined || this.#runningConfig.sections.length === 0) return;
    const { files, environment } = this.#options;
    files.replace(environment.config, renderConfigFile(this.#runningConfig, this.#slots), 0o600);
    this.#areServersSaved = true;
  }
}

/** Normalizes slots for comparison. A disabled slot is equivalent to a free slot. */
function normalizeSlots(slots: readonly (Slot | undefined)[]): string[] {
  return Array.from(slots, (slot) =>
    slot === undefined || slot.weight === 0 ? "" : `${endpointOf(slot)} ${slot.weight}`,
  );
}
