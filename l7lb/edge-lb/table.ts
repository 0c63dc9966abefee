import { DrainIndex } from "../../facts/drained.ts";
import type { TaskFact } from "../../facts/fact.ts";
import type { Snapshot, ViewDelta } from "../../facts/view.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { type Backend, endpointOf, type Pool, type Server } from "../pool.ts";
import { type CompiledPool, type CompileOptions, compile } from "./compile.ts";
import type { PoolDocument } from "./document.ts";
import type { Matcher } from "./match.ts";

export interface DocumentTableOptions {
  /** This node's addresses in canonical form. */
  readonly addresses: readonly string[];
  readonly compile: () => CompileOptions;
  /** Returns the most recently resolved address of a hostname. */
  readonly addressOf: (name: string) => string | undefined;
}

/** A backend with its matchers and its servers, keyed by task. */
interface Members {
  readonly backend: Backend;
  readonly services: readonly Matcher[];
  readonly tasks: Map<string, readonly Server[]>;
}

/** Maintains the pool for one definition. A task update takes time proportional to the number of services. */
export class DocumentTable {
  readonly #options: DocumentTableOptions;
  readonly #document: PoolDocument;
  readonly #drainRequests = new DrainIndex();
  readonly #facts = new Map<string, TaskFact>();
  #compiled: CompiledPool;
  #members = new Map<string, Members>();

  /** Throws a ShapeError with the path of the invalid field. */
  constructor(document: PoolDocument, options: DocumentTableOptions) {
    this.#document = document;
    this.#options = options;
    this.#compiled = compile(document, options.compile());
  }

  begin({ tasks, drains, nodes }: Snapshot): void {
    const none = { changed: [], removed: [] };
    const added = <T>(map: Iterable<readonly [string, T]>) => Array.from(map, ([key, value]) => ({ key, value }));
    this.#drainRequests.change({ ...none, added: added(drains) }, { ...none, added: added(nodes) });
    for (const [key, fact] of tasks) this.#facts.set(key, fact);
    this.refresh();
  }

  /** Applies a delta and returns the backends whose servers changed. */
  change({ tasks, drains, nodes }: ViewDelta): ReadonlySet<string> {
    const touched = new Set<string>();
    for (const { key } of tasks.removed) this.#updateTask(key, undefined, touched);
    for (const { key, after } of tasks.changed) this.#updateTask(key, after, touched);
    for (const { key, value } of tasks.added) this.#updateTask(key, value, touched);
    if (this.#drainRequests.change(drains, nodes))
      for (const [key, fact] of this.#facts) this.#updateTask(key, fact, touched);
    return touched;
  }

  /** Recompiles after a certificate change. If a certificate is missing, throws and keeps the previous pool. */
  refresh(): void {
    this.#compiled = compile(this.#document, this.#options.compile());
    this.#members = new Map(
      this.#compiled.backends.map(({ backend, services }) => [backend.name, { backend, services, tasks: new Map() }]),
    );
    for (const [key, fact] of this.#facts) this.#updateTask(key, fact, new Set());
  }

  /** Yields the hostnames that need DNS resolution. */
  *names(): Generator<string> {
    for (const { services } of this.#compiled.backends) {
      for (const { fixed } of services) {
        if (fixed !== undefined && tryParseIp(fixed.address) === undefined) yield fixed.address;
      }
    }
  }

  pool(): Pool {
    const backends = [...this.#members.keys()].flatMap((name) => this.backend(name) ?? []);
    const { frontends } = this.#compiled;
    return {
      frontends,
      backends: new Map(backends.map((each) => [each.name, each])),
      routes: [],
      applications: new Map(),
    };
  }

  backend(name: string): Backend | undefined {
    const members = this.#members.get(name);
    if (members === undefined) return undefined;
    const { backend, services, tasks } = members;
    const all = [
      ...[...tasks].sort(([a], [b]) => (a < b ? -1 : 1)).flatMap(([, servers]) => servers),
      ...this.#listStaticServers(services),
    ];
    // If an active and a draining server share an endpoint, the active server is used.
    const ordered = all.sort((a, b) => (a.weight > 0 ? 1 : 0) - (b.weight > 0 ? 1 : 0));
    return { ...backend, servers: [...new Map(ordered.map((server) => [endpointOf(server), server])).values()] };
  }

  *#listStaticServers(services: readonly Matcher[]): Generator<Server> {
    for (const { fixed } of services) {
      if (fixed === undefined) continue;
      const { address, port, weight } = fixed;
      const literalIp = tryParseIp(address);
      const ip = literalIp === undefined ? this.#options.addressOf(address) : formatIp(literalIp);
      if (ip !== undefined) yield { ip, port, weight, task: address };
    }
  }

  #updateTask(key: string, fact: TaskFact | undefined, touched: Set<string>): void {
    if (fact === undefined) this.#facts.delete(key);
    else this.#facts.set(key, fact);
    for (const [name, { services, tasks }] of this.#members) {
      const servers = fact === undefined ? [] : this.#buildServers(key, fact, services);
      if (servers.length === 0 && !tasks.has(key)) continue;
      if (servers.length === 0) tasks.delete(key);
      else tasks.set(key, servers);
      touched.add(name);
    }
  }

  #buildServers(key: string, fact: TaskFact, services: readonly Matcher[]): Server[] {
    const { state, health, agent } = fact.body;
    if (state !== "running" && state !== "killing") return [];
    const isDrained =
      state === "killing" || health === "unhealthy" || this.#drainRequests.since(key, fact) !== undefined;
    const isLocal = agent.addresses.some((address) => this.#options.addresses.includes(address));
    return services.flatMap(({ serversOf, weight }) =>
      serversOf(fact, isLocal).map((server) => ({
        ...server,
        weight: isDrained ? 0 : weight,
        ...(health !== "healthy" && { mustProve: true }),
      })),
    );
  }
}
