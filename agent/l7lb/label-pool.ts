import type { ClusterSource } from "../../cluster/source.ts";
import type { Config } from "../../host/config.ts";
import { affectsChallenges, collectChallenges } from "../../l7lb/acme/manager.ts";
import type { Balancer } from "../../l7lb/balancer.ts";
import type { SharedPorts } from "../../l7lb/marathon-lb/assemble.ts";
import type { Marathon } from "../../l7lb/marathon-lb/marathon.ts";
import { parseGroups } from "../../l7lb/marathon-lb/port.ts";
import type { StandaloneOptions } from "../../l7lb/marathon-lb/standalone-options.ts";
import { LabelTable, type TableChange } from "../../l7lb/marathon-lb/table.ts";
import type { Pool } from "../../l7lb/pool.ts";
import type { PoolProblem, PoolReport } from "../../l7lb/report.ts";
import type { CertificateStore } from "../../l7lb/tls/store.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { startMarathonClient } from "./marathon.ts";
import { createTaskPublisher } from "./marathon-tasks.ts";
import { labelPoolName, listManagementListeners } from "./settings.ts";
import { startBalancer } from "./start-balancer.ts";

/** Maximum wait for Marathon's first response. */
const MARATHON_TIMEOUT_MS = 10_000;

export interface LabelPoolDependencies {
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  readonly source: ClusterSource;
  readonly certificateStore: CertificateStore;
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
  readonly #createdAt = systemClock.monotonic();
  #balancer: Balancer | undefined;
  #unsubscribe = (): void => {};

  /** Throws a NetError `invalid` if a setting is invalid. */
  constructor(dependencies: LabelPoolDependencies) {
    const { config, source, certificateStore, standalone, log } = dependencies;
    this.#dependencies = dependencies;
    this.#table = new LabelTable({
      groups: parseGroups(config.l7_groups),
      templates: config.l7_templates === "on",
      strict: config.l7_strict === "on",
      standalone,
      addresses: source.self.addresses,
      shared: () => buildSharedPorts(config, certificateStore),
      certificate: (name) => certificateStore.pathOf(name),
      definitionOf: (application) => this.#marathon?.definitionOf(application),
    });
    this.#marathon = startMarathonClient({
      ...dependencies,
      ...(standalone && { onApps: createTaskPublisher(source.facts.publisher, log) }),
      onChange: () => this.#applyChange(this.#table.refresh()),
    });
  }

  /** True if the applications are known well enough to configure HAProxy. */
  get canStart(): boolean {
    const hasTimedOut = systemClock.monotonic() - this.#createdAt > MARATHON_TIMEOUT_MS;
    return this.#marathon === undefined || this.#marathon.isKnown || hasTimedOut;
  }

  start(): void {
    const { config, files, log, source, certificateStore, standalone } = this.#dependencies;
    const { view } = source.facts;
    this.#table.begin(view.snapshot());
    this.#balancer = startBalancer({
      config,
      files,
      log,
      certificateStore,
      name: labelPoolName(config),
      keepsForwardedProto: standalone !== undefined,
      source: {
        pool: () => ({ ...this.#buildPool(), challenges: collectChallenges(view.snapshot()) }),
        backend: (backend) => this.#table.backend(backend),
      },
    });
    this.#unsubscribe = view.subscribe((delta) => {
      this.#applyChange(this.#table.change(delta));
      if (affectsChallenges(delta)) this.#balancer?.change([], true);
    });
  }

  report(): PoolReport {
    return {
      name: labelPoolName(this.#dependencies.config),
      pool: () => this.#buildPool(),
      balancer: () => this.#balancer,
      problems: () => this.#listProblems(),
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
    await this.#balancer?.stop();
  }

  #buildPool(): Pool {
    return this.#dependencies.adapt(this.#table.assembled().pool);
  }

  *#listProblems(): Generator<PoolProblem> {
    for (const { application: object, label: at, ...problem } of this.#table.problems())
      yield { object, at, ...problem };
    for (const { backend: object, ...refusal } of this.#balancer?.refusals ?? []) yield { object, ...refusal };
  }

  #applyChange({ backends, pool }: TableChange): void {
    if (pool || backends.size > 0) this.#balancer?.change(backends, pool);
    if (pool) this.#dependencies.onChange();
  }
}

function buildSharedPorts(config: Config, certificateStore: CertificateStore): SharedPorts {
  const { list, revision, clientAuthorities } = certificateStore;
  return {
    http: config.l7_http_port,
    https: config.l7_https_port,
    application: config.l7_application_port,
    reservedPorts: listManagementListeners(config).map(({ port }) => port),
    tls: { list, revision, ...(clientAuthorities !== undefined && { clientAuthorities }) },
  };
}
