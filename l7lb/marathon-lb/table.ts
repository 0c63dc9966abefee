import { DrainIndex } from "../../facts/drained.ts";
import type { TaskFact } from "../../facts/fact.ts";
import type { Snapshot, ViewDelta } from "../../facts/view.ts";
import type { Backend } from "../pool.ts";
import { type Application, applicationOf, type Definition, estimateStartTime } from "./application.ts";
import { type Assembled, assemble, type SharedPorts } from "./assemble.ts";
import { mergeColors } from "./blue-green.ts";
import { type LabelProblem, UNREADABLE } from "./port.ts";
import type { Instance } from "./servers.ts";
import { buildServices, type Service, type ServiceOptions, type Services } from "./service.ts";

export interface LabelTableOptions extends ServiceOptions {
  /** This node's addresses in canonical form. */
  readonly addresses: readonly string[];
  readonly shared: () => SharedPorts;
  /** Returns undefined if Marathon is not configured or does not have the application. */
  readonly definitionOf: (application: Application) => Definition | undefined;
}

/** The effect of a task update on the pool. */
export interface TableChange {
  /** The backends whose servers changed. */
  readonly backends: ReadonlySet<string>;
  /** True if anything other than servers changed, such as names, routes or options. */
  readonly pool: boolean;
}

/** A label problem and the application that it belongs to. */
export interface TableProblem extends Omit<LabelProblem, "closes"> {
  readonly application: string;
}

/** The unit of load balancing: one application or a whole deployment group. */
interface Unit extends Services {
  readonly tasks: Map<string, TaskFact>;
  /** Tasks on unreachable nodes. */
  readonly lost: Map<string, TaskFact>;
}

/** Maintains the services defined by task labels. A task update takes time proportional to its application's size. */
export class LabelTable {
  readonly #options: LabelTableOptions;
  readonly #drainRequests = new DrainIndex();
  readonly #units = new Map<string, Unit>();
  /** Maps task keys to unit names. */
  readonly #unitByTask = new Map<string, string>();
  #assembled: Assembled | undefined;

  constructor(options: LabelTableOptions) {
    this.#options = options;
  }

  /** Loads the initial snapshot. */
  begin({ tasks, lostTasks, drains, nodes }: Snapshot): void {
    const none = { changed: [], removed: [] };
    const added = <T>(map: Iterable<readonly [string, T]>) => [...map].map(([key, value]) => ({ key, value }));
    this.#drainRequests.change({ ...none, added: added(drains) }, { ...none, added: added(nodes) });
    for (const [key, fact] of lostTasks) this.#addTask(key, fact, true);
    for (const [key, fact] of tasks) this.#addTask(key, fact, false);
    this.#rebuild(this.#units.keys());
  }

  change({ tasks, lostTasks, drains, nodes }: ViewDelta): TableChange {
    const touched = new Set<string>();
    const touch = (unit: string | undefined): void => void (unit !== undefined && touched.add(unit));
    for (const [changes, lost] of [[lostTasks, true] as const, [tasks, false] as const]) {
      for (const { key } of changes.removed) touch(this.#removeTask(key, lost));
      for (const { key, after } of changes.changed) {
        touch(this.#removeTask(key, lost));
        touch(this.#addTask(key, after, lost));
      }
      for (const { key, value } of changes.added) touch(this.#addTask(key, value, lost));
    }
    if (this.#drainRequests.change(drains, nodes)) for (const unit of this.#units.keys()) touched.add(unit);
    return this.#rebuild(touched);
  }

  /** Rebuilds all services after definitions or certificates change. */
  refresh(): TableChange {
    this.#assembled = undefined;
    return this.#rebuild(this.#units.keys());
  }

  assembled(): Assembled {
    this.#assembled ??= assemble(this.#listSortedServices(), this.#options.shared());
    return this.#assembled;
  }

  backend(name: string): Backend | undefined {
    return this.#backends.get(name);
  }
  readonly #backends = new Map<string, Backend>();

  services(): readonly Service[] {
    return this.#listSortedServices();
  }

  *problems(): Generator<TableProblem> {
    for (const [application, { problems }] of this.#units) {
      for (const { closes, problem, ...rest } of problems) {
        const cause = closes ? `${problem}; the port is disabled to prevent unintended access` : problem;
        yield { application: application.slice(application.indexOf(" ") + 1), problem: cause, ...rest };
      }
    }
    for (const { service, label, problem, remedy } of this.assembled().conflicts) {
      yield { application: service.application.id, label: `HAPROXY_${service.index}_${label}`, problem, remedy };
    }
  }

  #listSortedServices(): Service[] {
    const key = ({ application }: Service): string => `${application.id} ${application.framework}`;
    return [...this.#units.values()]
      .flatMap(({ services }) => services)
      .sort((a, b) => (key(a) === key(b) ? a.index - b.index : key(a) < key(b) ? -1 : 1));
  }

  #addTask(key: string, fact: TaskFact, lost: boolean): string | undefined {
    const { l7, state } = fact.body;
    // Unlabeled tasks are served only if the load balancer serves all groups.
    if (l7 === undefined && !this.#options.groups.includes("*")) return undefined;
    if (state !== "running" && state !== "killing") return undefined;
    const name = unitName(fact);
    const unit = this.#units.get(name) ?? { tasks: new Map(), lost: new Map(), services: [], problems: [] };
    (lost ? unit.lost : unit.tasks).set(key, fact);
    this.#units.set(name, unit);
    this.#unitByTask.set(`${lost} ${key}`, name);
    return name;
  }

  #removeTask(key: string, lost: boolean): string | undefined {
    const name = this.#unitByTask.get(`${lost} ${key}`);
    const unit = name === undefined ? undefined : this.#units.get(name);
    if (unit === undefined) return undefined;
    (lost ? unit.lost : unit.tasks).delete(key);
    this.#unitByTask.delete(`${lost} ${key}`);
    return name;
  }

  #rebuild(names: Iterable<string>): TableChange {
    const backends = new Set<string>();
    let pool = false;
    for (const name of [...names]) {
      const unit = this.#units.get(name);
      if (unit === undefined) continue;
      const after = this.#buildUnitServices(unit);
      if (!Bun.deepEquals(stripServers(unit), stripServers(after))) pool = true;
      for (const { backend } of unit.services) this.#backends.delete(backend.name);
      // If two backends share a name, the first backend is used, as in `assemble`.
      for (const { backend } of after.services.toReversed()) {
        backends.add(backend.name);
        this.#backends.set(backend.name, backend);
        // Keep the servers in the cached pool up to date.
        if (!pool && this.#assembled?.backends.has(backend.name)) this.#assembled.backends.set(backend.name, backend);
      }
      if (unit.tasks.size + unit.lost.size === 0) this.#units.delete(name);
      else this.#units.set(name, { ...unit, ...after });
    }
    if (pool) this.#assembled = undefined;
    return { backends, pool };
  }

  #buildUnitServices({ tasks, lost }: Unit): Services {
    // If every task is on an unreachable node, keep using the last known tasks.
    const facts = [...(tasks.size > 0 ? tasks : lost)].sort(([a], [b]) => (a < b ? -1 : 1));
    const [first] = facts;
    if (first === undefined) return { services: [], problems: [] };
    const { addresses, definitionOf } = this.#options;
    const byApplication = Map.groupBy(facts, ([, fact]) => applicationOf(fact.body).id);
    const colors = [...byApplication.values()].map((members) => {
      const appTasks = members.map(([, fact]) => fact);
      const [application] = appTasks.map(({ body }) => applicationOf(body));
      const definition = application && definitionOf(application);
      return { labels: definition?.labels ?? selectNewestLabels(appTasks), definition, tasks: appTasks };
    });
    const [color, ...others] = colors;
    if (color === undefined) return { services: [], problems: [] };
    const merged = mergeColors(
      [color, ...others],
      ({ body }) => body.state === "running" && body.health !== "unhealthy",
    );
    const instances = facts.map(([key, fact]): Instance => {
      const { state, health, agent } = fact.body;
      const isDrained =
        state === "killing" || health === "unhealthy" || this.#drainRequests.since(key, fact) !== undefined;
      const isOwn = agent.addresses.some((address) => addresses.includes(address));
      return { fact, isOwn, isDrained: isDrained || merged.drained.has(fact) };
    });
    const { labels, definition } = merged;
    return buildServices(
      { application: resolveBalancedApplication(first[1]), labels, definition, instances },
      this.#options,
    );
  }
}

function unitName(fact: TaskFact): string {
  const { framework, id } = resolveBalancedApplication(fact);
  return `${framework} ${id}`;
}

/** Returns the task's deployment group if it has one, or else its application. */
function resolveBalancedApplication({ body }: TaskFact): Application {
  const application = applicationOf(body);
  const group = body.l7?.values["HAPROXY_DEPLOYMENT_GROUP"]?.trim();
  return group ? { ...application, id: `/${group.replace(/^\//, "")}` } : application;
}

/**
 * Returns the most recently deployed label set. During a deployment, old and new tasks have different labels. The
 * deployment time of a label set is the start time of its oldest task. The oldest task is used because a task's
 * estimated start time may be only the time of its last health change.
 */
function selectNewestLabels(facts: readonly TaskFact[]): Readonly<Record<string, string>> {
  const labelSets = new Map<string, { readonly labels: Readonly<Record<string, string>>; since: number }>();
  const running = facts.filter(({ body }) => body.state === "running");
  for (const { body } of running.length > 0 ? running : facts) {
    const { values = {}, omitted = [] } = body.l7 ?? {};
    const labels = { ...values, ...Object.fromEntries(omitted.map((name) => [name, UNREADABLE])) };
    const text = JSON.stringify(labels);
    const since = Math.min(labelSets.get(text)?.since ?? Number.POSITIVE_INFINITY, estimateStartTime(body));
    labelSets.set(text, { labels, since });
  }
  const [newest] = [...labelSets.values()].sort((a, b) => b.since - a.since);
  return newest?.labels ?? {};
}

/** Strips the servers, so that a comparison detects only structural changes. */
function stripServers({ services, problems }: Services): unknown {
  return [problems, services.map(({ backend: { servers: _, ...backend }, ...service }) => ({ ...service, backend }))];
}
