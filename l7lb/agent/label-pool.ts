import type { Config } from "../../agent/config/config.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Files } from "../../lib/storage/files.ts";
import { affectsChallenges, collectChallenges } from "../acme/manager.ts";
import type { Balancer } from "../balancer.ts";
import type { SharedPorts } from "../marathon-lb/assemble.ts";
import type { Marathon } from "../marathon-lb/marathon.ts";
import { findUnservedPods } from "../marathon-lb/pods.ts";
import { parseGroups } from "../marathon-lb/port.ts";
import type { StandaloneOptions } from "../marathon-lb/standalone-options.ts";
import { LabelTable, type LabelTableOptions, type TableChange, type TableProblem } from "../marathon-lb/table.ts";
import type { Pool } from "../pool.ts";
import { MAX_CONFIG_BYTES } from "../process.ts";
import type { PoolProblem, PoolReport } from "../report.ts";
import type { CertificateStore } from "../tls/store.ts";
import { startMarathonClient } from "./marathon.ts";
import { MarathonTasks } from "./marathon-tasks.ts";
import { labelPoolName, listManagementListeners } from "./settings.ts";
import { type PoolDependencies, startBalancer } from "./start-balancer.ts";

/** Maximum wait for this node's task sources. Afterward, the tasks saved by the previous run are used. */
const SOURCE_TIMEOUT_MS = 5000;

export interface LabelPoolDependencies extends PoolDependencies {
  /** Set if Marathon is the only task source. */
  readonly standalone?: StandaloneOptions | undefined;
  /** Adapts the pool's listeners to this node. */
  readonly adapt: (pool: Pool) => Pool;
  /** Called after the frontends, routes or set of backends change. */
  readonly onChange: () => void;
}

/** Runs the load balancer that task labels configure. */
export class RunningLabelPool {
  readonly #dependencies: LabelPoolDependencies;
  readonly #table: LabelTable;
  readonly #marathon: Marathon | undefined;
  readonly #marathonTasks: MarathonTasks | undefined;
  readonly #createdAt = systemClock.monotonic();
  /** The backends with service ports in the configuration that the previous run left. */
  #previousBackends: readonly string[] | undefined;
  #hasBegun = false;
  #balancer: Balancer | undefined;
  #unsubscribe = (): void => {};

  /** Throws a NetError `invalid` if a setting is invalid. */
  constructor(dependencies: LabelPoolDependencies) {
    const { source, standalone } = dependencies;
    this.#dependencies = dependencies;
    this.#table = createLabelTable({
      ...dependencies,
      addresses: source.self.addresses,
      owners: source.facts.view.ownership,
      definitionOf: (application) => this.#marathon?.definitionOf(application),
      isMarathonCurrent: () => this.#marathon?.isCurrent ?? true,
    });
    const { publisher } = source.facts;
    const tasks = standalone && new MarathonTasks({ ...dependencies, publisher, onStale: () => this.rereadMarathon() });
    this.#marathonTasks = tasks;
    this.#marathon = startMarathonClient({
      ...dependencies,
      ...(tasks && { prepareTasks: (apps) => tasks.prepare(apps) }),
      onChange: (ids) => this.#applyChange(this.#table.refresh(ids)),
    });
  }

  /** True until this node's task sources have responded or timed out. */
  get isWaitingForTasks(): boolean {
    const { hasReadTasks } = this.#dependencies.source;
    return hasReadTasks === false && systemClock.monotonic() - this.#createdAt < SOURCE_TIMEOUT_MS;
  }

  /** True if the applications and tasks are known well enough to configure HAProxy. */
  get canStart(): boolean {
    const { standalone } = this.#dependencies;
    const marathon = this.#marathon;
    if (standalone !== undefined) return marathon?.hasRead === true;
    if (this.isWaitingForTasks) return false;
    if (marathon === undefined || marathon.hasRead) return true;
    return marathon.problem !== undefined && (marathon.isKnown || !this.#wouldLoseServicePorts());
  }

  /** Builds the pool and keeps it up to date, without starting HAProxy. `start` calls this method. */
  begin(): void {
    if (this.#hasBegun) return;
    this.#hasBegun = true;
    const { view } = this.#dependencies.source.facts;
    this.#table.begin(view.snapshot());
    this.#unsubscribe = view.subscribe((delta) => {
      this.#applyChange(this.#table.change(delta));
      if (affectsChallenges(delta)) this.#balancer?.change([], true);
      for (const { value } of delta.registrations.added) this.#marathon?.noticeTask(value.body);
      for (const { after } of delta.registrations.changed) this.#marathon?.noticeTask(after.body);
    });
  }

  start(): void {
    const { config, source, standalone } = this.#dependencies;
    const { view } = source.facts;
    this.begin();
    this.#balancer = startBalancer({
      ...this.#dependencies,
      name: labelPoolName(config),
      keepsForwardedProto: standalone !== undefined,
      cluster: source,
      source: {
        pool: () => ({ ...this.#buildPool(), challenges: collectChallenges(view.snapshot()) }),
        backend: (backend) => this.#table.backend(backend),
      },
    });
  }

  /** Reads Marathon now instead of at the next event. */
  rereadMarathon(): void {
    this.#marathon?.refresh();
  }

  /** Returns the hostname of a task's Mesos agent. Known only to the standalone load balancer. */
  hostOf(taskId: string): string | undefined {
    return this.#marathonTasks?.hostOf(taskId);
  }

  report(): PoolReport {
    return {
      name: labelPoolName(this.#dependencies.config),
      pool: () => this.#buildPool(),
      balancer: () => this.#balancer,
      problems: () => this.#listProblems(),
      findClosure: (host) => {
        const problem = this.#table.findClosure(host);
        return problem && toPoolProblem(problem);
      },
      sharedClaims: () => this.#table.sharedClaims(),
    };
  }

  /** Reevaluates the labels. Call this method after the certificates change. */
  refresh(): void {
    const { backends } = this.#table.refresh();
    this.#balancer?.change(backends, true);
  }

  /** Stops managing the pool, but leaves HAProxy running. */
  async stop(): Promise<void> {
    this.#unsubscribe();
    await this.#marathon?.stop();
    this.#marathonTasks?.stop();
    await this.#balancer?.stop();
  }

  #buildPool(): Pool {
    return this.#dependencies.adapt(this.#table.assembled().pool);
  }

  /** Without any definitions from Marathon, the pool lacks the service ports that a running HAProxy may serve. */
  #wouldLoseServicePorts(): boolean {
    const { config, files } = this.#dependencies;
    this.#previousBackends ??= listServicePortBackends(files, `${config.state_dir}/l7/${labelPoolName(config)}`);
    this.begin();
    return this.#previousBackends.some((name) => this.#table.backend(name) === undefined);
  }

  *#listMarathonProblems(): Generator<PoolProblem> {
    const { config, standalone } = this.#dependencies;
    const failure = this.#marathon?.problem;
    if (failure !== undefined) yield { ...failure, problem: `${failure.problem}; ${this.#describeOutage()}` };
    yield* this.#marathonTasks?.problems ?? [];
    yield* findUnservedPods(this.#marathon?.pods, parseGroups(config.l7_groups), standalone !== undefined);
  }

  #describeOutage(): string {
    if (this.#balancer === undefined) return "HAProxy is not started or changed until Marathon responds";
    if (this.#marathon?.isKnown !== true) return "service ports and health checks are unknown";
    return "the last known applications and health results stay in use";
  }

  *#listProblems(): Generator<PoolProblem> {
    yield* this.#listMarathonProblems();
    yield* this.#table.problems().map(toPoolProblem);
    for (const { backend: object, ...refusal } of this.#balancer?.refusals ?? []) yield { object, ...refusal };
  }

  #applyChange({ backends, pool }: TableChange): void {
    if (pool || backends.size > 0) this.#balancer?.change(backends, pool);
    if (pool) this.#dependencies.onChange();
  }
}

export interface LabelTableDependencies
  extends Pick<LabelPoolDependencies, "config" | "certificateStore" | "standalone">,
    Pick<LabelTableOptions, "addresses" | "definitionOf" | "isMarathonCurrent" | "owners"> {}

/** Creates an empty table with the options that the settings define. */
export function createLabelTable({ config, certificateStore, ...dependencies }: LabelTableDependencies): LabelTable {
  const { standalone, addresses, definitionOf, isMarathonCurrent, owners } = dependencies;
  return new LabelTable({
    groups: parseGroups(config.l7_groups),
    templates: config.l7_templates === "on",
    usesHostPorts: config.task_reach === "declared",
    strict: config.l7_strict === "on",
    standalone,
    addresses,
    definitionOf,
    ...(isMarathonCurrent && { isMarathonCurrent }),
    ...(owners && { owners }),
    shared: () => buildSharedPorts(config, certificateStore),
    certificate: (name) => certificateStore.pathOfLabel(name),
  });
}

function listServicePortBackends(files: Files, directory: string): string[] {
  const text = new TextDecoder().decode(files.read(`${directory}/haproxy.cfg`, MAX_CONFIG_BYTES));
  return [...text.matchAll(/^backend (\S+_\d+)$/gm)].map(([, name = ""]) => name);
}

function buildSharedPorts(config: Config, certificateStore: CertificateStore): SharedPorts {
  const { list, revision, clientAuthorities } = certificateStore;
  return {
    http: config.l7_http_port,
    https: config.l7_https_port,
    application: config.l7_application_port,
    reservedPorts: listManagementListeners(config).map(({ port }) => port),
    listCertified: (hosts) => certificateStore.listCovered(hosts),
    tls: { list, revision, ...(clientAuthorities !== undefined && { clientAuthorities }) },
  };
}

function toPoolProblem({ application: object, label: at, ...problem }: TableProblem): PoolProblem {
  return { object, at, ...problem };
}
