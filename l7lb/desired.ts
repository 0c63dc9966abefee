import { buildConfig } from "./config.ts";
import { type ConfigDifference, compareConfigs } from "./config-difference.ts";
import type { HaproxyEnvironment } from "./environment.ts";
import { type Handover, planHandover } from "./handover.ts";
import {
  findObstacle,
  listListeners,
  type PortClaims,
  type PortContext,
  type ProbeListener,
  withAvailablePorts,
  withoutDuplicates,
} from "./listeners.ts";
import { type Backend, EMPTY_POOL, endpointOf, type Listener, type Pool, type Server } from "./pool.ts";
import type { WorkerFiles } from "./process.ts";
import type { Refusal } from "./refusal.ts";
import { describePart, type Rejection, withoutParts } from "./rejection.ts";
import { buildMaps } from "./routes.ts";
import { computeSlotCount, type SlotGroup } from "./slots.ts";
import type { Validation } from "./validate.ts";
import type { RunningWorker } from "./worker.ts";
import type { ServerSource } from "./worker-servers.ts";

/** Provides the load balancer's desired state. */
export interface PoolSource {
  readonly pool: () => Pool;
  readonly backend: (name: string) => Backend | undefined;
  /** Called before the reconciler reads a changed pool. Must resolve within a short time. */
  readonly prepare?: () => Promise<void>;
  /** Lists the problems that the source has found. */
  readonly refusals?: () => readonly Refusal[];
  readonly stop?: () => void;
}

export interface DesiredOptions {
  readonly name: string;
  readonly environment: HaproxyEnvironment;
  readonly source: PoolSource;
  readonly claims: PortClaims;
  readonly probe: ProbeListener;
}

export interface Comparison extends ConfigDifference {
  readonly needsReload: boolean;
}

/** The part of a pool that HAProxy can serve: the pool without its rejected parts and its blocked ports. */
export class DesiredState {
  readonly #options: DesiredOptions;
  #pool = EMPTY_POOL;
  /** Each rejection with the rejected definition. A changed definition needs another validation. */
  #rejections: readonly (Rejection & { readonly definition: string })[] = [];
  #duplicates: readonly Refusal[] = [];
  #blocked: ReadonlyMap<Listener, Refusal> = new Map();
  /** The servers that were last admitted to each backend under its loaded rules. */
  readonly #admitted = new Map<string, readonly Server[]>();

  constructor(options: DesiredOptions) {
    this.#options = options;
  }

  get refusals(): Refusal[] {
    const own = [...this.#rejections.map(({ refusal }) => refusal), ...this.#blocked.values()];
    return [...own, ...this.#duplicates, ...(this.#options.source.refusals?.() ?? [])];
  }

  get hasRejections(): boolean {
    return this.#rejections.length > 0;
  }

  get hasBlockedPorts(): boolean {
    return this.#blocked.size > 0;
  }

  hasFreedPort(worker: RunningWorker | undefined): boolean {
    if (this.#blocked.size === 0) return false;
    const context = this.#buildPortContext(worker);
    return [...this.#blocked].some(([listener, { problem }]) => findObstacle(listener, context)?.problem !== problem);
  }

  /** Validates the pool and records the rejections. With `retriesRejected`, also validates the rejected parts again. */
  async validate(
    worker: RunningWorker | undefined,
    retriesRejected: boolean,
    check: (pool: Pool) => Promise<Validation>,
  ): Promise<Pool> {
    const { pool: requested } = withoutDuplicates(this.#options.source.pool());
    const known = retriesRejected ? [] : this.#listCurrentRejections(requested);
    const context = this.#buildPortContext(worker);
    const { pool, rejections } = await check(withAvailablePorts(withoutParts(requested, known), context).pool);
    this.#rejections = [
      ...known,
      ...rejections.map((each) => ({ ...each, definition: describePart(requested, each) })),
    ];
    return pool;
  }

  #listCurrentRejections(requested: Pool) {
    return this.#rejections.filter((each) => describePart(requested, each) === each.definition);
  }

  /** Reads the source, claims the pool's ports and returns the part that can be served. */
  update(worker: RunningWorker | undefined): Pool {
    const { source, claims, name } = this.#options;
    const { pool: requested, duplicates } = withoutDuplicates(source.pool());
    this.#duplicates = duplicates;
    this.#rejections = this.#listCurrentRejections(requested);
    const { pool, blocked } = withAvailablePorts(
      withoutParts(requested, this.#rejections),
      this.#buildPortContext(worker),
    );
    // The source can update its map of backends in place.
    this.#pool = { ...pool, backends: new Map(pool.backends) };
    this.#blocked = blocked;
    claims.set(name, listListeners(pool));
    return this.#pool;
  }

  /** Compares the pool with the worker's configuration. A slot group that has become empty needs no reload. */
  compare(worker: RunningWorker): Comparison {
    const retained = (backend: string) => worker.serverOptionsOf(backend);
    const config = buildConfig(this.#pool, this.#options.environment, countSlots(worker), retained);
    const isLoaded = worker.config.sections.length > 0 && config.structure === worker.config.structure;
    return { needsReload: !isLoaded || !worker.isIntact, ...compareConfigs(worker.config, config) };
  }

  /** Plans the worker that replaces `old`. Tests the ports again, because validation takes time. */
  planWorker(validated: Pool, old: RunningWorker | undefined): WorkerFiles & Handover {
    const { source, environment, claims, name } = this.#options;
    const { pool } = withAvailablePorts(validated, this.#buildPortContext(old));
    claims.set(name, [...listListeners(this.#pool), ...listListeners(pool)]);
    const config = buildConfig(pool, environment, countSlots(old));
    const { restricted } = compareConfigs(config, buildConfig(this.#pool, environment, countSlots(old)));
    // Use the latest tasks, unless the backend was removed or gained an access rule during validation.
    const serversOf = (backend: string): readonly Server[] =>
      ((restricted.has(backend) ? undefined : source.backend(backend)) ?? pool.backends.get(backend))?.servers ?? [];
    const current = old && { config: old.config, backends: old.servers.backends };
    return { config, maps: buildMaps(pool), ...planHandover(config, current, serversOf) };
  }

  /**
   * A backend in `restricted` gets no new servers, because they may rely on access rules that are not loaded yet. A
   * recreated container can have the endpoint of its predecessor, so an endpoint with another task counts as new.
   */
  serverSource(worker: RunningWorker, restricted: ReadonlySet<string>): ServerSource {
    const { source } = this.#options;
    const { backends } = this.#pool;
    const admitted = this.#admitted;
    if (admitted.size > worker.servers.backends.size)
      for (const name of admitted.keys()) if (!worker.servers.backends.has(name)) admitted.delete(name);
    const isSuccessor = (backend: string, server: Server): boolean =>
      admitted.get(backend)?.some((each) => endpointOf(each) === endpointOf(server) && each.task !== server.task) ===
      true;
    let moving: ReadonlyMap<string, Server> | undefined;
    const listMoving = (): Server[] => {
      const unloaded = [...source.pool().backends.values()].filter(({ name }) => {
        const isRejected = this.#rejections.some((each) => each.kind === "backend" && each.name === name);
        return !worker.servers.backends.has(name) && !isRejected;
      });
      return unloaded.flatMap(({ servers }) => servers.filter(({ weight }) => weight > 0));
    };
    return {
      serversOf(backend) {
        const servers = backends.has(backend) ? source.backend(backend)?.servers : undefined;
        const observed = restricted.has(backend) ? worker.servers.observe(backend) : undefined;
        if (servers !== undefined && observed === undefined) admitted.set(backend, servers);
        const isKnown = (each: Server) =>
          (observed?.get(endpointOf(each))?.weight ?? 0) > 0 && !isSuccessor(backend, each);
        return observed ? servers?.filter(isKnown) : servers;
      },
      isMoving(backend, endpoint) {
        moving ??= new Map(listMoving().map((server) => [endpointOf(server), server]));
        const server = moving.get(endpoint);
        return server !== undefined && !isSuccessor(backend, server);
      },
    };
  }

  /** Returns true if a backend's name has passed to other tasks, which can belong to a service with other routes. */
  hasNewTenant(): boolean {
    return this.#admitted.entries().some(([name, before]) => {
      const servers = this.#pool.backends.get(name)?.servers ?? [];
      if (servers === before || servers.length === 0 || before.length === 0) return false;
      return new Set(before.map(({ task }) => task)).isDisjointFrom(new Set(servers.map(({ task }) => task)));
    });
  }

  #buildPortContext(worker: RunningWorker | undefined): PortContext {
    const { name: pool, claims, probe } = this.#options;
    const bound = Map.groupBy(worker?.bound ?? [], ({ port }) => port);
    // A worker with an unknown configuration may hold any of the ports, and its successor inherits them.
    const isUnknown = worker?.config.sections.length === 0;
    return { pool, claims, bound, probe: (listener, isShared) => probe(listener, isShared || isUnknown) };
  }
}

/** Keeps the worker's slot counts where they are sufficient. */
function countSlots(worker: RunningWorker | undefined): (group: SlotGroup) => number {
  const layout = worker?.servers.layout;
  return ({ name, servers }) => computeSlotCount(servers.length, layout?.get(name)?.length ?? 0);
}
