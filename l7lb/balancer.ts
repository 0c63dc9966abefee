import type { Cancel, Clock } from "../lib/clock.ts";
import { messageOf, NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import type { Log } from "../lib/log.ts";
import { type Loop, startLoop } from "../lib/loop.ts";
import { type Config, configOf, configText, readConfig } from "./config.ts";
import type { Control, Worker } from "./control.ts";
import { type BalancerMetrics, newBalancerMetrics } from "./metric.ts";
import { Pace } from "./pace.ts";
import { MAPS, type MapName, mapFile, type Places } from "./places.ts";
import { type Backend, endpointOf, type Frontend, type Pool } from "./pool.ts";
import { culpritOf, without } from "./refused.ts";
import { type Leading, type Maps, mapsOf, mapText } from "./routes.ts";
import { planSlots, type Slot, slotsFor } from "./slots.ts";

/** Changes that come together are carried out together. */
const GATHER_MS = 3;
/** A new worker that hasn't taken over by then never will. */
const RELOAD_LIMIT_MS = 30_000;
const POLL_MS = 20;
/** Time between two looks at what the process has, unless looking takes long. */
const POLL_INTERVAL_MS = 5000;
const GAP_PER_LOOK = 100;
const FIRST_RETRY_MS = 250;
const MAX_RETRY_MS = 5000;

/** The program and the host, as far as a balancer needs them. */
export interface PoolHost {
  /** What HAProxy has against a configuration file; undefined when it would take it. */
  readonly check: (file: string) => Promise<string | undefined>;
  /** Starts the process of the pool, unless it runs. */
  readonly start: () => Promise<void>;
  /** Whether nobody has this port yet; an empty address stands for all. */
  readonly isFree: (address: string, port: number) => boolean;
}

/** What the balancer is to serve. */
export interface PoolSource {
  readonly pool: () => Pool;
  readonly backend: (name: string) => Backend | undefined;
}

/** Something besides servers and routes that a running process is told: certificates. */
export interface Besides {
  /** Another worker runs now, and has what the files had when it started. */
  began(): void;
  take(): Promise<void>;
}

export interface BalancerOptions {
  readonly name: string;
  readonly places: Places;
  readonly control: Control;
  readonly host: PoolHost;
  readonly source: PoolSource;
  readonly besides?: Besides;
  readonly files: Files;
  readonly clock: Clock;
  readonly random: () => number;
  readonly log: Log;
  /** Told when something of the report may be different. */
  readonly onChange: () => void;
}

/** Something of the pool that can't be served, though its labels or document say so. */
export interface Refusal {
  readonly backend: string;
  readonly problem: string;
  readonly remedy: string;
}

/** Keeps one HAProxy as its pool demands: tasks and routes are told to the running process; only what it can't be told
 *  takes a new worker. */
export class Balancer {
  readonly metrics: BalancerMetrics = newBalancerMetrics();
  readonly #options: BalancerOptions;
  readonly #loop: Loop;
  /** What the process runs with; undefined until it was met. */
  #running: Config | undefined;
  readonly #sections = new Set<string>();
  #slots = new Map<string, readonly (Slot | undefined)[]>();
  #maps: Partial<Record<MapName, string>> = {};
  readonly #changed = new Set<string>();
  #isPoolNew = true;
  #newsAt: number | undefined;
  #newestAt: number | undefined;
  #soon: Cancel | undefined;
  #lookAt = 0;
  readonly #pace: Pace;
  #isSaved = true;
  #onNews = (): void => {};
  #failure: string | undefined;
  #refusals: readonly Refusal[] = [];

  constructor(options: BalancerOptions) {
    const { clock, random } = options;
    this.#options = options;
    this.#pace = new Pace(clock);
    this.#loop = startLoop({
      run: () => this.#pass(),
      clock,
      random,
      minGapMs: GATHER_MS,
      maxGapMs: POLL_INTERVAL_MS,
      firstRetryMs: FIRST_RETRY_MS,
      maxRetryMs: MAX_RETRY_MS,
      onFailure: (error) => this.#failed(error),
    });
  }

  /** Why the process isn't as it should be; undefined when it is. */
  get failure(): string | undefined {
    return this.#failure;
  }

  /** Wall clock of the newest change that it was told of, milliseconds since 1970; undefined before the first. */
  get newestAt(): number | undefined {
    return this.#newestAt;
  }

  get refusals(): readonly Refusal[] {
    return this.#refusals;
  }

  /** The workers that live: the present one, and those that serve old connections. */
  workers(): Promise<readonly Worker[]> {
    return this.#options.control.workers();
  }

  /** What the process has of a backend, as it was read last; undefined when it has none of this name. */
  slotsOf(backend: string): readonly (Slot | undefined)[] | undefined {
    return this.#slots.get(backend);
  }

  /** Takes news: backends that have other servers, and whether anything else is different. */
  change(backends: Iterable<string>, isPoolNew: boolean): void {
    for (const backend of backends) this.#changed.add(backend);
    this.#isPoolNew ||= isPoolNew;
    this.#newsAt ??= this.#options.clock.monotonic();
    this.#newestAt = this.#options.clock.now();
    this.#onNews();
    this.#loop.request();
  }

  /** Leaves the process as it is. */
  async stop(): Promise<void> {
    this.#soon?.();
    await this.#loop.stop();
    if (!this.#isSaved) this.#save();
  }

  async #pass(): Promise<void> {
    const { clock } = this.#options;
    const newsAt = this.#newsAt;
    this.#newsAt = undefined;
    if (this.#running === undefined) await this.#meet();
    else if (clock.monotonic() >= this.#lookAt) await this.#look();
    if (this.#isPoolNew) await this.#takePool();
    await this.#takeServers();
    await this.#options.besides?.take();
    this.#failure = undefined;
    if (newsAt !== undefined) {
      this.metrics.lastDelayMs = clock.monotonic() - newsAt;
      this.metrics.longestDelayMs = Math.max(this.metrics.longestDelayMs, this.metrics.lastDelayMs);
    } else if (!this.#isSaved) this.#save();
    this.#options.onChange();
  }

  #failed(error: unknown): void {
    const failure = messageOf(error);
    // The same problem is logged once, however often the pass is tried again.
    if (failure !== this.#failure) {
      this.#options.log.error("balancer not as it should be", { pool: this.#options.name, problem: failure });
    }
    this.#failure = failure;
    this.#running = undefined;
    this.#options.onChange();
  }

  /** Learns what the process runs with, or starts it. */
  async #meet(): Promise<void> {
    const { control, files, places, log, name } = this.#options;
    this.#isPoolNew = true;
    const structure = await control.structure().catch(() => undefined);
    if (structure === undefined) return this.#start();
    const bytes = files.read(places.config);
    const found = bytes && readConfig(new TextDecoder().decode(bytes));
    // Who runs with a file that is gone has nothing that can be kept.
    this.#run(found?.structure === structure ? found : { structure, sections: [] });
    this.#slots = await control.slots();
    for (const backend of this.#slots.keys()) this.#changed.add(backend);
    this.#maps = {};
    this.#planLook(0);
    log.info("balancer met", { pool: name, backends: this.#slots.size });
  }

  async #start(): Promise<void> {
    const { host, log, name } = this.#options;
    this.#slots = new Map();
    this.#run({ structure: "", sections: [] });
    const config = await this.#write();
    await host.start();
    await this.#becomes(config);
    log.info("balancer started", { pool: name, backends: this.#slots.size });
  }

  #run(config: Config): void {
    this.#options.besides?.began();
    this.#running = config;
    this.#sections.clear();
    for (const section of config.sections) this.#sections.add(section);
  }

  /** Compares what the process has with what it was told last; what somebody else has changed is put back. */
  async #look(): Promise<void> {
    const { control, clock, log, name } = this.#options;
    const startedAt = clock.monotonic();
    if ((await control.structure()) !== this.#running?.structure) return this.#meet();
    const found = await control.slots();
    const differing = [...found].filter(([backend, slots]) => {
      return JSON.stringify(told(slots)) !== JSON.stringify(told(this.#slots.get(backend) ?? []));
    });
    for (const [backend, slots] of differing) {
      this.#slots.set(backend, slots);
      this.#changed.add(backend);
    }
    this.metrics.repairs += differing.length;
    if (differing.length > 0) log.warn("foreign change of a balancer", { pool: name, backends: differing.length });
    this.#planLook(clock.monotonic() - startedAt);
  }

  #planLook(tookMs: number): void {
    this.#lookAt = this.#options.clock.monotonic() + Math.max(POLL_INTERVAL_MS, GAP_PER_LOOK * tookMs) - GATHER_MS;
  }

  /** Routes, options, and which backends there are. */
  async #takePool(): Promise<void> {
    const { source, clock } = this.#options;
    this.#isPoolNew = false;
    const pool = source.pool();
    const { sections } = this.#configOf(pool);
    if (sections.every((section) => this.#sections.has(section))) this.#refusals = [];
    else if (this.#pace.wait() === 0) await this.#reload();
    else {
      this.#isPoolNew = true;
      this.#soon?.();
      this.#soon = clock.schedule(this.#pace.wait(), () => {
        this.#soon = undefined;
        this.#loop.request();
      });
    }
    await this.#takeRoutes(pool);
  }

  #configOf(pool: Pool): Config {
    const count = ({ name, servers }: Backend): number => slotsFor(servers.length, this.#slots.get(name)?.length ?? 0);
    return configOf(pool, this.#options.places, count);
  }

  /** Only what leads to a backend that the process has. */
  async #takeRoutes(pool: Pool): Promise<void> {
    const { control, files, places } = this.#options;
    const maps = mapsOf(this.#present(pool));
    for (const name of MAPS) {
      const text = mapText(maps[name]);
      if (this.#maps[name] === text) continue;
      await control.setMap(name, maps[name]);
      files.replace(mapFile(places, name), text, 0o644);
      this.#maps[name] = text;
      this.metrics.routeChanges += 1;
    }
  }

  #present({ routes, applications, challenges = new Map() }: Pool): Leading {
    const has = (backend: string): boolean => this.#slots.has(backend);
    return {
      routes: routes.filter(({ backend }) => has(backend)),
      applications: new Map([...applications].filter(([, backend]) => has(backend))),
      challenges,
    };
  }

  async #takeServers(): Promise<void> {
    const { source, control } = this.#options;
    for (const name of this.#changed) {
      // First, so that what changes meanwhile isn't forgotten.
      this.#changed.delete(name);
      const slots = this.#slots.get(name);
      const { steps, left } = planSlots(slots ?? [], source.backend(name)?.servers ?? []);
      if (left > 0) this.#isPoolNew = true;
      if (slots !== undefined && steps.length > 0) {
        this.#slots.set(name, await control.change(name, steps));
        this.metrics.changes += steps.length;
        this.#isSaved = false;
      }
    }
    if (this.#isPoolNew && this.#soon === undefined) this.#loop.request();
  }

  /** A new worker takes over the open ports, and the old one serves its connections to their end. */
  async #reload(): Promise<void> {
    const { control, clock, log, name, files, places } = this.#options;
    const startedAt = clock.monotonic();
    const before = files.read(places.config);
    const config = await this.#write();
    if (config.structure === this.#running?.structure) return;
    this.#pace.take();
    this.metrics.reloads += 1;
    try {
      await control.reload();
      await this.#becomes(config);
    } catch (error) {
      this.metrics.failedReloads += 1;
      // A process that is started anew must not fail, too.
      if (before !== undefined) files.replace(places.config, before, 0o600);
      throw error;
    }
    log.info("balancer reloaded", { pool: name, ms: Math.round(clock.monotonic() - startedAt) });
  }

  /** Writes the whole pool for a new worker, once HAProxy has nothing against it. */
  async #write(): Promise<Config> {
    const { source, places, files, host } = this.#options;
    const refusals: Refusal[] = [];
    let pool = this.#withFreePorts(source.pool(), refusals);
    const candidate = `${places.config}.new`;
    for (;;) {
      const config = this.#configOf(pool);
      this.#writeMaps(mapsOf(pool));
      const text = configText(config, this.#layoutFor(pool));
      files.replace(candidate, text, 0o600);
      const said = await this.#meanwhile(host.check(candidate));
      if (said === undefined) {
        // Tasks have gone on changing meanwhile.
        files.replace(places.config, configText(config, this.#layoutFor(pool)), 0o600);
        files.remove(candidate);
        this.#refusals = refusals;
        return config;
      }
      const culprit = culpritOf(said, text, pool);
      if (culprit === undefined) {
        throw new NetError("invalid", { tried: `configure pool ${this.#options.name}`, said: said.slice(0, 500) });
      }
      const problem = `HAProxy refuses it: ${said.slice(0, 300)}`;
      refusals.push({ backend: culprit, problem, remedy: "look at its labels, or its part of the pool document" });
      pool = without(pool, culprit);
    }
  }

  #writeMaps(maps: Maps): void {
    const { files, places } = this.#options;
    files.makeDirectory(places.maps, 0o755);
    for (const name of MAPS) {
      this.#maps[name] = mapText(maps[name]);
      files.replace(mapFile(places, name), mapText(maps[name]), 0o644);
    }
  }

  /** Leaves out frontends whose port another program has: a worker that can't have one of its ports doesn't start. */
  #withFreePorts(pool: Pool, refusals: Refusal[]): Pool {
    const own = new Set([...this.#sections].flatMap((section) => /^ {2}bind (\S+)/m.exec(section)?.[1] ?? []));
    const isOwn = ({ port }: Frontend): boolean => [...own].some((bound) => bound.endsWith(`:${port}`));
    const frontends = pool.frontends.filter((frontend) => {
      const { address, port, fallback = frontend.name } = frontend;
      if (isOwn(frontend) || this.#options.host.isFree(address, port)) return true;
      const problem = `port ${port} of this node belongs to another program`;
      refusals.push({ backend: fallback, problem, remedy: "end that program, or choose another port" });
      return false;
    });
    return { ...pool, frontends };
  }

  /** The slots that a new worker begins with: those of the present one, and room for what is new. */
  #layoutFor(pool: Pool): Map<string, readonly (Slot | undefined)[]> {
    return new Map(
      [...pool.backends.keys()].map((name) => {
        const servers = this.#options.source.backend(name)?.servers ?? [];
        const slots = this.#slots.get(name) ?? [];
        const count = slotsFor(pool.backends.get(name)?.servers.length ?? 0, slots.length);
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

  /** Tasks go on coming and going while something takes long. */
  async #meanwhile<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const done = work.finally(() => {
      isDone = true;
    });
    while (!isDone) {
      const news = Promise.withResolvers<void>();
      this.#onNews = news.resolve;
      if (this.#running !== undefined && this.#running.sections.length > 0) await this.#takeServers();
      await Promise.race([done, news.promise]);
    }
    this.#onNews = () => {};
    return done;
  }

  /** Waits until a worker with this configuration answers, and learns what it has. */
  async #becomes(config: Config): Promise<void> {
    const { control, clock, name } = this.#options;
    const startedAt = clock.monotonic();
    while ((await control.structure().catch(() => undefined)) !== config.structure) {
      if (clock.monotonic() - startedAt > RELOAD_LIMIT_MS) {
        throw new NetError("timeout", {
          tried: `have HAProxy take the configuration of pool ${name}`,
          said: `no worker has it after ${RELOAD_LIMIT_MS / 1000} s`,
          remedy: "its log says why: journalctl -t haproxy",
        });
      }
      const { promise, resolve } = Promise.withResolvers<void>();
      clock.schedule(POLL_MS, resolve);
      await promise;
    }
    this.#slots = await control.slots();
    this.#run(config);
    for (const backend of this.#slots.keys()) this.#changed.add(backend);
    this.#planLook(0);
    this.#isSaved = true;
  }

  /** So that a process that is started anew, without us, leads to the tasks of now. */
  #save(): void {
    if (this.#running === undefined || this.#running.sections.length === 0) return;
    const { files, places } = this.#options;
    files.replace(places.config, configText(this.#running, this.#slots), 0o600);
    this.#isSaved = true;
  }
}

/** A slot out of service is as good as a free one. */
function told(slots: readonly (Slot | undefined)[]): string[] {
  return Array.from(slots, (slot) =>
    slot === undefined || slot.weight === 0 ? "" : `${endpointOf(slot)} ${slot.weight}`,
  );
}
