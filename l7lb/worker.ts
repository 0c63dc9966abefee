import { type Config, readSlotGroups } from "./config.ts";
import type { Control } from "./control.ts";
import type { Directive } from "./directive.ts";
import { listListeners, overlaps, type ProbeListener, readListeners } from "./listeners.ts";
import type { Listener, Pool } from "./pool.ts";
import { WorkerRoutes } from "./worker-routes.ts";
import { WorkerServers } from "./worker-servers.ts";

export interface WorkerOptions {
  readonly control: Control;
  readonly probe: ProbeListener;
}

/** The changes that another program has made to a worker. */
export interface Drift {
  readonly backends: readonly string[];
  /** True if a map changed or a listener closed. */
  readonly pool: boolean;
}

/** The current HAProxy worker, with the state that was last read from it. */
export class RunningWorker {
  readonly pid: number;
  readonly config: Config;
  readonly servers: WorkerServers;
  readonly routes: WorkerRoutes;
  readonly #options: WorkerOptions;
  readonly #listeners: readonly Listener[];
  readonly #serverOptions = new Map<string, Directive[]>();
  #bound: readonly Listener[];
  #open: readonly Listener[];

  /** Call `read` before using the worker. */
  constructor(pid: number, config: Config, options: WorkerOptions) {
    this.pid = pid;
    this.config = config;
    this.#options = options;
    const groups = config.sections.flatMap(readSlotGroups);
    const checkPorts = groups.flatMap(({ name, checkPort }) => (checkPort ? [[name, checkPort] as const] : []));
    this.servers = new WorkerServers(options.control, new Map(checkPorts));
    this.routes = new WorkerRoutes(options.control);
    this.#listeners = readListeners(config);
    this.#bound = this.#listeners;
    this.#open = this.#listeners;
    for (const { backend, options: text } of groups) {
      if (text !== undefined) this.#serverOptions.set(backend, [...this.serverOptionsOf(backend), text]);
    }
  }

  /** The listeners whose ports the worker holds, even if it no longer accepts their connections. */
  get bound(): readonly Listener[] {
    return this.#bound;
  }

  /** The listeners that accept connections. */
  get open(): readonly Listener[] {
    return this.#open;
  }

  /** False if a listener in the configuration is closed. A reload opens it again. */
  get isIntact(): boolean {
    return this.#open.length === this.#listeners.length;
  }

  /** Returns the options of a backend's additional slot groups. */
  serverOptionsOf(backend: string): readonly Directive[] {
    return this.#serverOptions.get(backend) ?? [];
  }

  async read(): Promise<Drift> {
    const { control, probe } = this.#options;
    const backends = await this.servers.read();
    const haveMapsChanged = await this.routes.read();
    const names = await control.readOpenFrontends();
    const count = this.#open.length;
    // HAProxy 2.6 reports a paused frontend as open, but the kernel then reports its port as free.
    this.#bound = this.#bound.filter((each) => probe(each, false) !== undefined);
    this.#open = this.#bound.filter(({ name }) => names.has(name));
    return { backends, pool: haveMapsChanged || this.#open.length !== count };
  }

  /** Closes the listeners whose ports the pool no longer uses, without waiting for a reload. */
  async closeUnused(pool: Pool): Promise<void> {
    const desired = Map.groupBy(listListeners(pool), ({ port }) => port);
    const isUsed = (listener: Listener): boolean =>
      (desired.get(listener.port) ?? []).some((each) => overlaps(each, listener));
    await this.#options.control.closeFrontends(this.#open.filter((each) => !isUsed(each)).map(({ name }) => name));
    this.#bound = this.#bound.filter((each) => isUsed(each) || !this.#open.includes(each));
    this.#open = this.#open.filter(isUsed);
  }
}
