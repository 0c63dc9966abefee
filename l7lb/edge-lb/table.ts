import { DrainIndex } from "../../facts/drained.ts";
import type { Snapshot, ViewDelta } from "../../facts/view.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { claimantOf, type RegisteredTask } from "../../inventory/task.ts";
import { describeTask, shortenId } from "../../inventory/workload.ts";
import { ShapeError } from "../../lib/formats/shape.ts";
import { type Binding, describeBinding, excludes, formatClaimants } from "../../lib/net/bindings.ts";
import { type Backend, endpointOf, type Pool, type Server } from "../pool.ts";
import { type CompiledPool, type CompileOptions, compile } from "./compile.ts";
import type { PoolDocument } from "./document.ts";
import type { Matcher } from "./match.ts";
import { formatRemark, type Remark, selectRemarks } from "./remark.ts";

export interface DocumentTableOptions {
  /** This node's addresses in canonical form. */
  readonly addresses: readonly string[];
  readonly compile: () => CompileOptions;
  /** Returns the binding that limits the groups of the backend tasks. Call `rematch` when the result changes. */
  readonly binding?: () => Binding | undefined;
}

/** A backend with its matchers and its servers, keyed by task. */
interface Members {
  readonly backend: Backend;
  readonly services: readonly Matcher[];
  readonly tasks: Map<string, readonly Server[]>;
  /** The matching tasks that the binding excludes. */
  readonly refused: Map<string, RegisteredTask>;
}

/** Maintains the pool for one definition. A task update takes time proportional to the number of services. */
export class DocumentTable {
  readonly #options: DocumentTableOptions;
  readonly #document: PoolDocument;
  readonly #drainRequests = new DrainIndex();
  readonly #facts = new Map<string, RegisteredTask>();
  #compiled: CompiledPool;
  #members = new Map<string, Members>();

  /** Throws a ShapeError with the path of the invalid field. */
  constructor(document: PoolDocument, options: DocumentTableOptions) {
    this.#document = document;
    this.#options = options;
    this.#compiled = compile(document, options.compile());
  }

  begin(snapshot: Snapshot): void {
    const { drains, nodes } = snapshot;
    const none = { changed: [], removed: [] };
    const added = <T>(map: Iterable<readonly [string, T]>) => Array.from(map, ([key, value]) => ({ key, value }));
    this.#drainRequests.change({ ...none, added: added(drains) }, { ...none, added: added(nodes) });
    for (const [key, fact] of snapshot.inventory.registrations) this.#facts.set(key, fact);
    this.#rebuild();
  }

  /** Applies a delta and returns the backends whose servers changed. */
  change(delta: ViewDelta): ReadonlySet<string> {
    const touched = new Set<string>();
    const { removed, changed, added } = delta.registrations;
    for (const { key } of removed) this.#updateTask(key, undefined, touched);
    for (const { key, after } of changed) this.#updateTask(key, after, touched);
    for (const { key, value } of added) this.#updateTask(key, value, touched);
    if (this.#drainRequests.change(delta.drains, delta.nodes)) this.#updateAllTasks(touched);
    return touched;
  }

  /**
   * Recompiles after a certificate change, which can open frontends. If an open frontend has lost its certificate,
   * throws a ShapeError and keeps the previous pool.
   */
  refresh(): void {
    const next = compile(this.#document, this.#options.compile());
    const open = new Set(this.#compiled.frontends.map(({ name }) => name));
    if (next.closed.some(({ name }) => open.has(name)))
      throw new ShapeError("", selectRemarks(next.remarks, "waiting", "rejected").map(formatRemark).join(". "));
    this.#compiled = next;
    this.#rebuild();
  }

  /** Applies a changed binding and returns the backends whose servers may have changed. */
  rematch(): ReadonlySet<string> {
    const touched = new Set<string>();
    this.#updateAllTasks(touched);
    return touched;
  }

  /** Describes the first task of each backend that the binding excludes. */
  *refusals(): Generator<string> {
    const binding = this.#options.binding?.();
    for (const [name, { refused }] of this.#members) {
      const task = refused.values().next().value;
      if (binding === undefined || task === undefined) continue;
      yield `backend ${name} refuses ${describeTask(task)}, because ${describeBinding(binding)}`;
    }
  }

  /** Describes the first task of each backend to which the required encryption allows no traffic. */
  *unprotected(): Generator<{ readonly problem: string; readonly remedy: string }> {
    const facts = [...this.#facts.values()].filter(({ body }) => body.unprotected && body.state === "running");
    for (const [name, { services }] of this.#members) {
      yield* facts
        .values()
        .flatMap((fact) =>
          services
            .flatMap(({ findUnprotected }) => findUnprotected?.(fact) ?? [])
            .map(({ problem, remedy }) => ({
              problem: `backend ${name} omits ${describeTask(fact)}: ${problem}`,
              remedy,
            })),
        )
        .take(1);
    }
  }

  /** Describes the services whose selectors match the tasks of several groups, unless a binding allows that. */
  *sharedServices(): Generator<string> {
    if (this.#options.binding?.() !== undefined) return;
    for (const [name, { services, tasks }] of this.#members) {
      const facts = [...tasks.keys()].flatMap((key) => this.#facts.get(key) ?? []);
      if (facts.every(({ group }) => group === facts[0]?.group)) continue;
      for (const { serversOf } of services) {
        const matching = facts.filter((fact) => serversOf(fact, false).length > 0);
        const claimants = new Map(matching.map(({ group, body }) => [group, `task ${shortenId(body.id)}`]));
        if (claimants.size > 1)
          yield `one service of backend ${name} selects several groups: ${formatClaimants(claimants)}`;
      }
    }
  }

  /** False if a frontend or service is closed on this node. */
  get isComplete(): boolean {
    return selectRemarks(this.#compiled.remarks, "rejected", "waiting").length === 0;
  }

  /** The fields that this node does not apply. */
  problems(): readonly (Remark & { readonly isNote?: boolean })[] {
    return this.#compiled.remarks.flatMap(({ effect, problem, ...remark }) => {
      if (effect === "warning" || effect === "note") return [];
      const part = remark.at.startsWith("haproxy.frontends") ? "the frontend is closed" : "its servers get no traffic";
      return [{ ...remark, problem: `${problem}, so ${effect === "skipped" ? "the field is ignored" : part}` }];
    });
  }

  pool(): Pool {
    const backends = [...this.#members.keys()].flatMap((name) => this.backend(name) ?? []);
    const { frontends, management } = this.#compiled;
    return {
      frontends,
      backends: new Map(backends.map((each) => [each.name, each])),
      routes: [],
      applications: new Map(),
      ...(management.length > 0 && { management }),
    };
  }

  backend(name: string): Backend | undefined {
    const members = this.#members.get(name);
    if (members === undefined) return undefined;
    const { backend, tasks } = members;
    const reachable = [...tasks].filter(([key]) => isReachable(this.#facts.get(key) ?? {}));
    // Unreachable tasks are the last resort, also while all other tasks start or stop.
    const known = reachable.some(([, servers]) => servers.some(({ weight }) => weight > 0)) ? reachable : [...tasks];
    const all = known.sort(([a], [b]) => (a < b ? -1 : 1)).flatMap(([, servers]) => servers);
    // If an active and a draining server share an endpoint, the active server is used.
    const ordered = all.sort((a, b) => (a.weight > 0 ? 1 : 0) - (b.weight > 0 ? 1 : 0));
    return { ...backend, servers: [...new Map(ordered.map((server) => [endpointOf(server), server])).values()] };
  }

  #rebuild(): void {
    this.#members = new Map(
      this.#compiled.backends.map((each) => [each.backend.name, { ...each, tasks: new Map(), refused: new Map() }]),
    );
    this.#updateAllTasks(new Set());
  }

  #updateAllTasks(touched: Set<string>): void {
    for (const [key, fact] of this.#facts) this.#updateTask(key, fact, touched);
  }

  #updateTask(key: string, fact: RegisteredTask | undefined, touched: Set<string>): void {
    if (fact === undefined) this.#facts.delete(key);
    else this.#facts.set(key, fact);
    for (const [name, { services, tasks, refused }] of this.#members) {
      const matched = fact === undefined ? [] : this.#buildServers(key, fact, services);
      const isRefused =
        fact !== undefined && matched.length > 0 && excludes(this.#options.binding?.(), claimantOf(fact));
      if (isRefused) refused.set(key, fact);
      else if (refused.size > 0) refused.delete(key);
      const servers = isRefused ? [] : matched;
      if (servers.length === 0 && !tasks.has(key)) continue;
      if (servers.length === 0) tasks.delete(key);
      else tasks.set(key, servers);
      touched.add(name);
    }
  }

  #buildServers(key: string, fact: RegisteredTask, services: readonly Matcher[]): Server[] {
    const { state, health, agent } = fact.body;
    if (state !== "running" && state !== "killing") return [];
    const isDrained = this.#drainRequests.since(key, fact) !== undefined;
    const reason = state === "killing" ? "terminating" : health === "unhealthy" ? health : isDrained && "drained";
    const isLocal = agent.addresses.some((address) => this.#options.addresses.includes(address));
    return services.flatMap(({ serversOf, weight, options, isChecked }) =>
      serversOf(fact, isLocal).map((server) => ({
        ...server,
        weight: reason ? 0 : weight,
        ...(reason && { reason }),
        ...(!reason && !isReachable(fact) && { isLost: true }),
        ...(options && { options }),
        ...(isChecked && health !== "healthy" && { mustProve: true }),
      })),
    );
  }
}
