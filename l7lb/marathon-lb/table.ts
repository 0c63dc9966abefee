import { DrainIndex } from "../../facts/drained.ts";
import type { Snapshot, ViewDelta } from "../../facts/view.ts";
import { Ownership } from "../../inventory/claims/ownership.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { IndexedKeys } from "../../lib/collections/indexed-keys.ts";
import { messageOf, tryOr } from "../../lib/error.ts";
import type { SharedClaim } from "../../lib/net/bindings.ts";
import type { Backend } from "../pool.ts";
import { type Application, applicationOf, type Definition } from "./application.ts";
import { type Assembled, assemble, type SharedPorts } from "./assemble.ts";
import {
  confineWeights,
  findSharedHostnames,
  isRoute,
  listRefused,
  type Owners,
  type Refused,
  withoutEntrances,
} from "./owners.ts";
import type { ApplicationProblem, LabelProblem } from "./port.ts";
import { type ApplicationState, buildServices, type Service, type ServiceOptions, type Services } from "./service.ts";
import { DEFAULT_TEXT } from "./templates/catalog.ts";
import { breakTies } from "./ties.ts";
import { findVersion, HARMLESS_LABEL, resolveBalancedApplication } from "./unit.ts";
import { buildUnitState, type UnitContext } from "./unit-state.ts";

/** Templates, and the labels under which unreplicated labels and unusable default templates are reported. */
const RULE_LABEL = new RegExp(`^HAPROXY_(?:\\d+_)?(?:${Object.keys(DEFAULT_TEXT).join("|")}|GROUP|VHOST)$`);

export interface LabelTableOptions extends ServiceOptions {
  /** This node's addresses in canonical form. */
  readonly addresses: readonly string[];
  readonly shared: () => SharedPorts;
  /** Returns undefined if Marathon is not configured or does not have the application. */
  readonly definitionOf: (application: Application) => Definition | undefined;
  /** Returns false while Marathon is unreachable. Call `refresh` when the result changes. */
  readonly isMarathonCurrent?: () => boolean;
  /** The view's owners of hostnames and service ports. Without them, the groups are ordered by name. */
  readonly owners?: Owners;
}

/** The effect of a task update on the pool. */
export interface TableChange {
  /** The backends whose servers may have changed, including removed backends. */
  readonly backends: ReadonlySet<string>;
  /** True if anything other than servers changed, such as names, routes or options. */
  readonly pool: boolean;
}

/** A problem without the fields that only `l7 check` needs. */
export type TableProblem = Omit<ApplicationProblem, "changesTraffic" | "conflictsWith">;

type Configuration = Pick<ApplicationState, "labels" | "definition">;

/** The tasks of one version of a balanced application. */
interface Unit {
  /** Equal for all versions of the application. */
  readonly family: string;
  /** The application's name in problems. */
  readonly name: string;
  readonly tasks: Map<string, RegisteredTask>;
  built: Services;
  /** The last configuration that was built without an exception. */
  valid?: Configuration;
}

const NO_SERVICES: Services = { services: [], problems: [] };

/** Maintains the services defined by task labels. A task update takes time proportional to its application's size. */
export class LabelTable {
  readonly #options: LabelTableOptions;
  readonly #drainRequests = new DrainIndex();
  readonly #units = new Map<string, Unit>();
  /** The keys of the units that have tasks, by family. */
  readonly #versions = new IndexedKeys();
  /** Maps task keys to unit keys. */
  readonly #unitByTask = new Map<string, string>();
  #assembled: Assembled | undefined;
  readonly #owners: Owners;
  #ownersRevision = 0;
  #sharedClaims: readonly SharedClaim[] = [];
  #refused: readonly Refused[] = [];
  /** The backends whose routes depend on which of them has a ready task. */
  #tied: ReadonlySet<string> = new Set();
  /** The service that each assembled backend belongs to. Two services can request the same backend name. */
  #serviceByBackend = new Map<string, Service>();

  constructor(options: LabelTableOptions) {
    this.#options = options;
    this.#owners = options.owners ?? new Ownership(undefined);
  }

  /** Loads the initial snapshot. */
  begin({ inventory, drains, nodes }: Snapshot): void {
    const none = { changed: [], removed: [] };
    const added = <T>(map: Iterable<readonly [string, T]>) => [...map].map(([key, value]) => ({ key, value }));
    this.#drainRequests.change({ ...none, added: added(drains) }, { ...none, added: added(nodes) });
    for (const [key, fact] of inventory.registrations) this.#addTask(key, fact);
    this.#rebuild(this.#units.keys());
  }

  change({ registrations: tasks, drains, nodes }: ViewDelta): TableChange {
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
    const [shared, all, owners] = [this.#options.shared(), this.services(), this.#owners];
    this.#refused = listRefused(all, owners, shared.http);
    const ties = breakTies(confineWeights(withoutEntrances(all, this.#refused), owners.bindings), owners);
    const { services } = ties;
    this.#tied = ties.backends;
    this.#sharedClaims = findSharedHostnames(services, owners.bindings);
    this.#serviceByBackend = new Map(services.toReversed().map((service) => [service.backend.name, service]));
    const assembled = assemble(services, shared, this.#options.standalone?.templates);
    // A service has the same problem for each of its paths.
    const own = [...this.#refused.map(({ problem }) => problem), ...ties.problems];
    const distinct = new Map(own.map((problem) => [JSON.stringify(problem), problem]));
    this.#assembled = { ...assembled, problems: [...distinct.values(), ...assembled.problems] };
    return this.#assembled;
  }

  /** Returns the hostnames that several groups route without a binding. */
  sharedClaims(): readonly SharedClaim[] {
    this.assembled();
    return this.#sharedClaims;
  }

  backend(name: string): Backend | undefined {
    return this.assembled().backends.get(name);
  }

  services(): readonly Service[] {
    const key = ({ application }: Service): string => `${application.id} ${application.claimant.group}`;
    return [...this.#units.values()]
      .flatMap(({ built }) => built.services)
      .sort((a, b) => (key(a) === key(b) ? a.index - b.index : key(a) < key(b) ? -1 : 1));
  }

  *problems(): Generator<TableProblem> {
    for (const { changesTraffic: _, conflictsWith: __, ...problem } of this.detailedProblems()) yield problem;
  }

  *detailedProblems(): Generator<ApplicationProblem> {
    for (const [, { name, built }] of [...this.#units].sort(([a], [b]) => (a < b ? -1 : 1)))
      for (const problem of built.problems) yield toApplicationProblem(name, problem);
    yield* this.assembled().problems;
  }

  /** Returns the problem that prevents a route for a hostname that the labels request. */
  findClosure(host: string): ApplicationProblem | undefined {
    for (const { name, built } of this.#units.values()) {
      const closure = built.closures?.find(({ hosts }) => hosts.some((each) => coversHost(each, host)));
      if (closure !== undefined) return toApplicationProblem(name, closure.problem);
    }
    this.assembled();
    return this.#refused.find(({ part }) => isRoute(part) && coversHost(part.host, host))?.problem;
  }

  #addTask(key: string, fact: RegisteredTask): string | undefined {
    const { l7, state } = fact.body;
    // Unlabeled tasks are served only if the load balancer serves all groups.
    if (l7 === undefined && !this.#options.groups.includes("*")) return undefined;
    if (state !== "running" && state !== "killing") return undefined;
    const { name, id, claimant, isMesos } = resolveBalancedApplication(fact);
    const family = `${isMesos ? claimant.framework : claimant.group}\n${id}\n${isMesos}`;
    const unitKey = `${family}\n${findVersion(fact)}`;
    const create = (): Unit => ({ family, name, tasks: new Map(), built: NO_SERVICES });
    this.#units.getOrInsertComputed(unitKey, create).tasks.set(key, fact);
    this.#unitByTask.set(key, unitKey);
    return unitKey;
  }

  #removeTask(key: string): string | undefined {
    const name = this.#unitByTask.get(key);
    const unit = name === undefined ? undefined : this.#units.get(name);
    if (unit === undefined) return undefined;
    unit.tasks.delete(key);
    this.#unitByTask.delete(key);
    return name;
  }

  #rebuild(keys: Iterable<string>): TableChange {
    const backends = new Set<string>();
    const context = this.#createContext();
    let pool = this.#owners.revision !== this.#ownersRevision;
    this.#ownersRevision = this.#owners.revision;
    for (const key of this.#addRenamedVersions([...keys])) {
      const unit = this.#units.get(key);
      if (unit === undefined) continue;
      const before = unit.built;
      unit.built = this.#buildUnit(key, unit, context);
      for (const { backend } of [...before.services, ...unit.built.services]) backends.add(backend.name);
      pool ||= !Bun.deepEquals(stripServers(before), stripServers(unit.built));
      pool ||= before.services.some(({ backend }) => this.#tied.has(backend.name));
      if (!pool) for (const service of unit.built.services) this.#updateServers(service);
      if (unit.tasks.size === 0) this.#units.delete(key);
    }
    if (pool) this.#assembled = undefined;
    return { backends, pool };
  }

  /** A version's backend names depend on whether it is the only version of its application. */
  #addRenamedVersions(keys: readonly string[]): Set<string> {
    const all = new Set(keys);
    for (const key of keys) {
      const unit = this.#units.get(key);
      if (unit === undefined) continue;
      const before = this.#versions.list(unit.family);
      this.#versions[unit.tasks.size > 0 ? "add" : "delete"](unit.family, key);
      const after = this.#versions.list(unit.family);
      if (before.length > 1 !== after.length > 1) for (const other of after) all.add(other);
    }
    return all;
  }

  /** Updates the servers in the cached pool, unless the backend name belongs to another service. */
  #updateServers({ application, index, backend: { name, servers } }: Service): void {
    const [owner, backend] = [this.#serviceByBackend.get(name), this.#assembled?.backends.get(name)];
    if (backend === undefined || owner?.index !== index || !Bun.deepEquals(owner.application, application)) return;
    this.#assembled?.backends.set(name, { ...backend, servers });
  }

  #createContext(): UnitContext {
    const { addresses, definitionOf, standalone, isMarathonCurrent } = this.#options;
    return {
      addresses,
      definitionOf,
      isDrained: (key, fact) => this.#drainRequests.since(key, fact) !== undefined,
      requiresResults: standalone?.requiresHealthResults ?? true,
      isStandalone: standalone !== undefined,
      isCurrent: isMarathonCurrent?.() ?? true,
    };
  }

  /** An exception becomes a problem of this unit, so that other applications keep following their tasks. */
  #buildUnit(key: string, unit: Unit, context: UnitContext): Services {
    let state: ApplicationState | undefined;
    try {
      state = buildUnitState(unit.tasks, context);
      if (state === undefined) return NO_SERVICES;
      if (this.#versions.list(unit.family).length > 1) state = { ...state, version: Bun.hash.crc32(key).toString(16) };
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

function toApplicationProblem(application: string, { closes, problem, ...rest }: LabelProblem): ApplicationProblem {
  const isBlocked = closes && RULE_LABEL.test(rest.label);
  return {
    application,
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
