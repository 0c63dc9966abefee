import { DrainIndex } from "../../facts/drained.ts";
import type { Snapshot, ViewDelta } from "../../facts/view.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { messageOf, tryOr } from "../../lib/error.ts";
import { type Bindings, NO_BINDINGS, type SharedClaim } from "../../lib/net/bindings.ts";
import type { Backend } from "../pool.ts";
import { type Application, applicationOf, type Definition } from "./application.ts";
import { type Assembled, assemble, type SharedPorts } from "./assemble.ts";
import { enforceBindings, findSharedHostnames } from "./hostname-claims.ts";
import type { ApplicationProblem, LabelProblem } from "./port.ts";
import { type ApplicationState, buildServices, type Service, type ServiceOptions, type Services } from "./service.ts";
import { DEFAULT_TEXT } from "./templates/catalog.ts";
import { buildUnitState, resolveBalancedApplication, type UnitContext } from "./unit-state.ts";

/** Labels that cannot restrict access, so that an application can keep their previous values. */
const HARMLESS_LABEL = /^HAPROXY_(?:DEPLOYMENT_\w+|\d+_(?:BALANCE|STICKY|COMPRESS|TIMEOUT|HTTP2|BACKEND_WEIGHT))$/;
/** Templates, and the labels under which unreplicated labels and unusable default templates are reported. */
const RULE_LABEL = new RegExp(`^HAPROXY_(?:\\d+_)?(?:${Object.keys(DEFAULT_TEXT).join("|")}|GROUP|VHOST)$`);

export interface LabelTableOptions extends ServiceOptions {
  /** This node's addresses in canonical form. */
  readonly addresses: readonly string[];
  /** Names the backends of one container in each pod after the pod. */
  readonly hasPlainNames?: boolean;
  readonly shared: () => SharedPorts;
  /** Returns undefined if Marathon is not configured or does not have the application. */
  readonly definitionOf: (application: Application) => Definition | undefined;
  /** Returns false while Marathon is unreachable. Call `refresh` when the result changes. */
  readonly isMarathonCurrent?: () => boolean;
  /** Call `refresh` when the result changes. */
  readonly bindings?: () => Bindings;
}

/** The effect of a task update on the pool. */
export interface TableChange {
  /** The backends whose servers may have changed, including removed backends. */
  readonly backends: ReadonlySet<string>;
  /** True if anything other than servers changed, such as names, routes or options. */
  readonly pool: boolean;
}

/** A problem without the fields that only a comparison with marathon-lb or an earlier release needs. */
export type TableProblem = Omit<ApplicationProblem, "changesTraffic" | "conflictsWith" | "isMisspelled">;

type Configuration = Pick<ApplicationState, "labels" | "definition">;

/** The unit of load balancing: one application, one container of a pod, or a whole deployment group. */
interface Unit {
  readonly tasks: Map<string, RegisteredTask>;
  built: Services;
  /** The pod whose name the unit's backends use. */
  readonly pod: string | undefined;
  /** The last configuration that was built without an exception. */
  valid?: Configuration;
}

const NO_SERVICES: Services = { services: [], problems: [] };

/** Maintains the services defined by task labels. A task update takes time proportional to its application's size. */
export class LabelTable {
  readonly #options: LabelTableOptions;
  readonly #drainRequests = new DrainIndex();
  readonly #units = new Map<string, Unit>();
  /** Maps task keys to unit names. */
  readonly #unitByTask = new Map<string, string>();
  /** The pods whose name a unit uses. */
  readonly #namedPods = new Set<string>();
  #assembled: Assembled | undefined;
  #sharedClaims: readonly SharedClaim[] = [];
  /** The service that each assembled backend belongs to. Two services can request the same backend name. */
  #owners = new Map<string, Service>();

  constructor(options: LabelTableOptions) {
    this.#options = options;
  }

  /** Loads the initial snapshot. */
  begin({ tasks, drains, nodes }: Snapshot): void {
    const none = { changed: [], removed: [] };
    const added = <T>(map: Iterable<readonly [string, T]>) => [...map].map(([key, value]) => ({ key, value }));
    this.#drainRequests.change({ ...none, added: added(drains) }, { ...none, added: added(nodes) });
    for (const [key, fact] of tasks) this.#addTask(key, fact);
    this.#rebuild(this.#units.keys());
  }

  change({ tasks, drains, nodes }: ViewDelta): TableChange {
    const touched = new Set<string>();
    const touch = (unit: string | undefined): void => void (unit !== undefined && touched.add(unit));
    for (const { key } of [...tasks.removed, ...tasks.changed]) touch(this.#removeTask(key));
    for (const { key, after } of tasks.changed) touch(this.#addTask(key, after));
    for (const { key, value } of tasks.added) touch(this.#addTask(key, value));
    if (this.#drainRequests.change(drains, nodes)) for (const unit of this.#units.keys()) touched.add(unit);
    return this.#rebuild(touched);
  }

  /** Rebuilds the services of the applications with these IDs or, by default, all services and the shared ports. */
  refresh(ids?: ReadonlySet<string>): TableChange {
    if (ids === undefined) this.#assembled = undefined;
    const isAffected = ({ tasks }: Unit): boolean =>
      ids === undefined || tasks.values().some(({ body }) => ids.has(applicationOf(body).id));
    return this.#rebuild([...this.#units].flatMap(([name, unit]) => (isAffected(unit) ? [name] : [])));
  }

  assembled(): Assembled {
    if (this.#assembled !== undefined) return this.#assembled;
    const [shared, bindings] = [this.#options.shared(), this.#options.bindings?.() ?? NO_BINDINGS];
    const { services, problems } = enforceBindings(this.services(), bindings, shared.http);
    this.#sharedClaims = findSharedHostnames(services, bindings);
    this.#owners = new Map(services.toReversed().map((service) => [service.backend.name, service]));
    const assembled = assemble(services, shared, this.#options.standalone?.templates);
    this.#assembled = { ...assembled, problems: [...problems, ...assembled.problems] };
    return this.#assembled;
  }

  /** Returns the hostnames that several frameworks route without a binding. */
  sharedClaims(): readonly SharedClaim[] {
    this.assembled();
    return this.#sharedClaims;
  }

  backend(name: string): Backend | undefined {
    return this.assembled().backends.get(name);
  }

  services(): readonly Service[] {
    const key = ({ application }: Service): string => `${application.id} ${application.framework}`;
    return [...this.#units.values()]
      .flatMap(({ built }) => built.services)
      .sort((a, b) => (key(a) === key(b) ? a.index - b.index : key(a) < key(b) ? -1 : 1));
  }

  *problems(): Generator<TableProblem> {
    for (const { changesTraffic: _, conflictsWith: __, isMisspelled: ___, ...problem } of this.detailedProblems())
      yield problem;
  }

  *detailedProblems(): Generator<ApplicationProblem> {
    for (const [name, { built }] of [...this.#units].sort(([a], [b]) => (a < b ? -1 : 1)))
      for (const problem of built.problems) yield toApplicationProblem(name, problem);
    yield* this.assembled().problems;
  }

  /** Returns the problem that prevents a route for a hostname that the labels request. */
  findClosure(host: string): ApplicationProblem | undefined {
    for (const [name, { built }] of this.#units) {
      const closure = built.closures?.find(({ hosts }) => hosts.some((each) => coversHost(each, host)));
      if (closure !== undefined) return toApplicationProblem(name, closure.problem);
    }
    return undefined;
  }

  #addTask(key: string, fact: RegisteredTask): string | undefined {
    const { l7, state } = fact.body;
    // Unlabeled tasks are served only if the load balancer serves all groups.
    if (l7 === undefined && !this.#options.groups.includes("*")) return undefined;
    if (state !== "running" && state !== "killing") return undefined;
    const { framework, id, pod } = resolveBalancedApplication(fact);
    const name = `${framework}\n${id}`;
    const unit = this.#units.get(name) ?? { tasks: new Map(), built: NO_SERVICES, pod: this.#claimName(pod) };
    unit.tasks.set(key, fact);
    this.#units.set(name, unit);
    this.#unitByTask.set(key, name);
    return name;
  }

  #claimName(pod: string | undefined): string | undefined {
    if (pod === undefined || !this.#options.hasPlainNames || this.#namedPods.has(pod)) return undefined;
    this.#namedPods.add(pod);
    return pod;
  }

  #removeUnit(name: string, { pod }: Unit): void {
    this.#units.delete(name);
    if (pod !== undefined) this.#namedPods.delete(pod);
  }

  #removeTask(key: string): string | undefined {
    const name = this.#unitByTask.get(key);
    const unit = name === undefined ? undefined : this.#units.get(name);
    if (unit === undefined) return undefined;
    unit.tasks.delete(key);
    this.#unitByTask.delete(key);
    return name;
  }

  #rebuild(names: Iterable<string>): TableChange {
    const backends = new Set<string>();
    const context = this.#createContext();
    let pool = false;
    for (const name of [...names]) {
      const unit = this.#units.get(name);
      if (unit === undefined) continue;
      const before = unit.built;
      unit.built = this.#buildUnit(unit, context);
      for (const { backend } of [...before.services, ...unit.built.services]) backends.add(backend.name);
      pool ||= !Bun.deepEquals(stripServers(before), stripServers(unit.built));
      if (pool) this.#assembled = undefined;
      else for (const service of unit.built.services) this.#updateServers(service);
      if (unit.tasks.size === 0) this.#removeUnit(name, unit);
    }
    return { backends, pool };
  }

  /** Updates the servers in the cached pool, unless the backend name belongs to another service. */
  #updateServers({ application, index, backend: { name, servers } }: Service): void {
    const [owner, backend] = [this.#owners.get(name), this.#assembled?.backends.get(name)];
    if (backend === undefined || owner?.index !== index || !Bun.deepEquals(owner.application, application)) return;
    this.#assembled?.backends.set(name, { ...backend, servers });
  }

  #createContext(): UnitContext {
    const { addresses, definitionOf, standalone, isMarathonCurrent, ignored } = this.#options;
    return {
      addresses,
      definitionOf,
      isDrained: (key, fact) => this.#drainRequests.since(key, fact) !== undefined,
      requiresResults: !ignored?.has("marathon-results") && (standalone?.requiresHealthResults ?? true),
      isStandalone: standalone !== undefined,
      isCurrent: isMarathonCurrent?.() ?? true,
    };
  }

  /** An exception becomes a problem of this unit, so that other applications keep following their tasks. */
  #buildUnit(unit: Unit, context: UnitContext): Services {
    let state: ApplicationState | undefined;
    try {
      state = buildUnitState(unit.tasks, context);
      if (state === undefined) return NO_SERVICES;
      if (unit.pod !== undefined) state = { ...state, backendId: unit.pod };
      const built = buildServices(state, this.#options);
      unit.valid = { labels: state.labels, definition: state.definition };
      return built;
    } catch (error) {
      const kept = state && unit.valid && this.#buildWithPrevious(state, unit.valid);
      const effect = kept === undefined ? "the application is not served" : "the previous labels stay in effect";
      const problem = `labels cannot be applied (${messageOf(error).slice(0, 200)}); ${effect}`;
      const remedy = "correct the labels that changed last";
      return { services: kept?.services ?? [], problems: [{ label: "HAPROXY_*", problem, remedy, closes: false }] };
    }
  }

  /** Returns undefined if the previous configuration could allow more access than the new one, or fails too. */
  #buildWithPrevious(state: ApplicationState, previous: Configuration): Services | undefined {
    if (!Bun.deepEquals(selectAccessRules(state), selectAccessRules(previous))) return undefined;
    return tryOr(() => buildServices({ ...state, ...previous }, this.#options), undefined);
  }
}

function toApplicationProblem(unit: string, { closes, problem, ...rest }: LabelProblem): ApplicationProblem {
  const isBlocked = closes && RULE_LABEL.test(rest.label);
  return {
    application: unit.slice(unit.indexOf("\n") + 1),
    problem: closes ? `${problem}; the port is disabled to prevent unintended access` : problem,
    ...rest,
    ...(isBlocked && { isBlocked }),
  };
}

function coversHost(pattern: string, host: string): boolean {
  return pattern.startsWith("*") ? host.endsWith(pattern.slice(1)) : pattern === host;
}

function selectAccessRules({ labels, definition }: Configuration): unknown {
  const isRelevant = (name: string): boolean => /^(?:HAPROXY_|edgelb\.)/.test(name) && !HARMLESS_LABEL.test(name);
  return [definition?.servicePorts, Object.fromEntries(Object.entries(labels).filter(([name]) => isRelevant(name)))];
}

/** Strips the servers, so that a comparison detects only structural changes. */
function stripServers({ services, problems }: Services): unknown {
  return [problems, services.map(({ backend: { servers: _, ...backend }, ...service }) => ({ ...service, backend }))];
}
