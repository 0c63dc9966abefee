import type { ClusterSource } from "../../cluster/source.ts";
import { createPublishingSink, type PublishingSink } from "../../facts/publish-source.ts";
import { type LocalAgent, localFrameworkId, nodePorts, publishedPorts } from "../../facts/sources/agent.ts";
import type { Task, TaskPort } from "../../facts/task.ts";
import type { Config } from "../../host/config.ts";
import { affectsChallenges, collectChallenges } from "../../l7lb/acme/manager.ts";
import { ADMIN_ROUTER } from "../../l7lb/admin-router.ts";
import type { Balancer } from "../../l7lb/balancer.ts";
import type { HaproxyEnvironment } from "../../l7lb/environment.ts";
import type { SharedPorts } from "../../l7lb/marathon-lb/assemble.ts";
import type { Marathon } from "../../l7lb/marathon-lb/marathon.ts";
import { parseGroups } from "../../l7lb/marathon-lb/port.ts";
import { LabelTable, type TableChange } from "../../l7lb/marathon-lb/table.ts";
import type { Pool } from "../../l7lb/pool.ts";
import type { L7State, PoolProblem, PoolReport } from "../../l7lb/report.ts";
import type { TlsReport } from "../../l7lb/tls/report.ts";
import type { CertificateStore } from "../../l7lb/tls/store.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { type Cancel, systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { every } from "../../lib/every.ts";
import type { Files } from "../../lib/files.ts";
import type { Log } from "../../lib/log.ts";
import { RunningAcme } from "./acme.ts";
import { RunningAdminRouter } from "./admin-router.ts";
import { RunningCertificates } from "./certificates.ts";
import { RunningDocuments } from "./documents.ts";
import { startMarathonClient } from "./marathon.ts";
import { startBalancer } from "./start-balancer.ts";

/** Interval between checks for completion of the initial sync. */
const POLL_INTERVAL_MS = 100;
/** Maximum wait for Marathon's first response. */
const MARATHON_TIMEOUT_MS = 10_000;

export interface L7Dependencies {
  readonly config: Config;
  readonly files: Files;
  readonly log: Log;
  readonly source: ClusterSource;
  /** Receives Marathon's applications. Set only if Marathon is the sole task source. */
  readonly onApps?: (apps: readonly unknown[]) => Promise<void>;
  /** Stops the HAProxy processes that the current settings no longer need. The returned promise must not reject. */
  readonly removeObsolete?: (isDesired: (pool: string) => boolean) => Promise<void>;
}

/**
 * Runs the agent's layer 7 load balancers: the label pool (configured by task labels), the Edge-LB pools and the Admin
 * Router pool.
 */
export class RunningL7 implements L7State {
  readonly #dependencies: L7Dependencies;
  readonly #table: LabelTable;
  readonly #certificates: RunningCertificates;
  readonly #acme: RunningAcme | undefined;
  readonly #marathon: Marathon | undefined;
  #balancer: Balancer | undefined;
  #documents: RunningDocuments | undefined;
  readonly #taskSink: PublishingSink;
  readonly #adminRouter: RunningAdminRouter | undefined;
  #unsubscribe = (): void => {};
  readonly #stopWaiting: Cancel;
  #removing: Promise<void> | undefined;
  #arePortsReleased = false;
  #hasStarted = false;

  /** Throws a NetError `invalid` if a setting is invalid. */
  constructor(dependencies: L7Dependencies) {
    const { config, source } = dependencies;
    this.#dependencies = dependencies;
    const statistics = parseStatisticsAddress(config.l7_statistics);
    this.#taskSink = createPublishingSink(source.facts.publisher, (error) => {
      dependencies.log.error("virtual IP of a pool not published", { problem: error.message });
    });
    if (config.l7_acme !== "") {
      this.#acme = new RunningAcme({ ...dependencies, isCovered: (name) => this.#certificates.hasOwn(name) });
    }
    this.#certificates = new RunningCertificates({
      directory: config.l7_certificates,
      acmeDirectory: this.#acme?.directory,
      clientAuthorities: config.l7_client_authorities,
      stateDir: `${config.state_dir}/l7`,
      haproxy: config.l7_haproxy,
      files: dependencies.files,
      log: dependencies.log,
      onChange: () => this.#applyCertificates(),
    });
    this.#table = new LabelTable({
      groups: parseGroups(config.l7_groups),
      templates: config.l7_templates === "on",
      strict: config.l7_strict === "on",
      addresses: source.self.addresses,
      shared: () => buildSharedPorts(config, statistics, this.#certificates.certificateStore),
      certificate: (name) => this.#certificates.certificateStore.pathOf(name),
      definitionOf: (application) => this.#marathon?.definitionOf(application),
    });
    const { certificateStore } = this.#certificates;
    if (config.l7_admin_router === "on")
      this.#adminRouter = new RunningAdminRouter({
        ...dependencies,
        certificateStore,
        canStart: () => this.#arePortsReleased,
      });
    this.#marathon = startMarathonClient({ ...dependencies, onChange: () => this.#applyChange(this.#table.refresh()) });
    const startedAt = systemClock.monotonic();
    // Leave HAProxy unchanged until the initial sync completes; a partial view would remove live backends.
    this.#stopWaiting = every(systemClock, POLL_INTERVAL_MS, () => {
      const hasTimedOut = systemClock.monotonic() - startedAt > MARATHON_TIMEOUT_MS;
      const knowsApps = this.#marathon === undefined || this.#marathon.isKnown || hasTimedOut;
      if (source.isSettled) this.#removing ??= this.#removeObsolete();
      if (!this.#arePortsReleased || !this.#certificates.isReady || !knowsApps) return;
      this.#stopWaiting();
      this.#hasStarted = true;
      if (config.l7 === "on") {
        this.#startLabelPool(statistics);
        const { certificateStore } = this.#certificates;
        const reservedNames = [labelPoolName(config), ADMIN_ROUTER];
        this.#documents = new RunningDocuments({
          ...dependencies,
          certificateStore,
          reservedNames,
          onChange: () => this.#publish(),
        });
      }
      this.#updateAcmeHostnames();
    });
  }

  *pools(): Generator<PoolReport> {
    yield* this.#documents?.reports() ?? [];
    if (this.#dependencies.config.l7 === "off") return;
    yield {
      name: labelPoolName(this.#dependencies.config),
      pool: () => this.#table.assembled().pool,
      balancer: () => this.#balancer,
      problems: () => this.#listProblems(),
    };
  }

  certificates(): ReadonlyMap<string, readonly string[]> {
    return new Map(this.#certificates.certificateStore.reports.map(({ file, names }) => [file, names]));
  }

  *#listProblems(): Generator<PoolProblem> {
    for (const { application: object, label: at, problem, remedy } of this.#table.problems()) {
      yield { object, at, problem, remedy };
    }
    for (const { backend: object, problem, remedy } of this.#balancer?.refusals ?? [])
      yield { object, problem, remedy };
  }

  tls(): TlsReport {
    const problems = this.#certificates.problems();
    const { reports: certificates } = this.#certificates.certificateStore;
    const adminRouter = this.#adminRouter?.problem;
    const refusals = [...(this.#acme?.problems() ?? [])];
    return { certificates, problems, refusals, ...(adminRouter !== undefined && { adminRouter }) };
  }

  /** Stops managing the pools, but leaves their HAProxy processes running. */
  async stop(): Promise<void> {
    this.#stopWaiting();
    this.#unsubscribe();
    await this.#removing;
    await this.#marathon?.stop();
    await this.#acme?.stop();
    await this.#certificates.stop();
    await this.#adminRouter?.stop();
    await this.#documents?.stop();
    await this.#balancer?.stop();
  }

  /** Stops obsolete HAProxy processes. They can hold ports that the current pools need, so this step must run first. */
  async #removeObsolete(): Promise<void> {
    const { config, source, removeObsolete } = this.#dependencies;
    await removeObsolete?.((pool) => {
      if (pool === ADMIN_ROUTER && config.l7_admin_router === "on") return true;
      if (config.l7 === "off") return false;
      if (pool === labelPoolName(config)) return true;
      return pool !== ADMIN_ROUTER && source.pools.latest().get(pool)?.document !== undefined;
    });
    this.#arePortsReleased = true;
  }

  /** Publishes each load balancer as a task, which gives its pool a cluster-wide virtual IP and DNS name. */
  #publish(): void {
    const { id, addresses } = this.#dependencies.source.self;
    const agent = { id, addresses: [...addresses] };
    this.#taskSink.replace([...this.pools()].map(({ name, pool }) => buildPoolTask(name, pool(), agent)));
  }

  /**
   * Passes changed certificates to all pools. Also reevaluates the task labels, because a label may refer to a
   * certificate that was missing before.
   */
  #applyCertificates(): void {
    const { backends } = this.#table.refresh();
    this.#balancer?.change(backends, true);
    this.#adminRouter?.change();
    this.#documents?.refresh();
    this.#updateAcmeHostnames();
  }

  /**
   * Passes the routed hostnames to the ACME client. Does nothing until the initial sync completes, because two nodes
   * with partial views could order the same certificate.
   */
  #updateAcmeHostnames(): void {
    if (!this.#hasStarted) return;
    if (this.#balancer === undefined) this.#acme?.setHostnames([]);
    else this.#acme?.setHostnames(this.#table.assembled().pool.routes.map(({ host }) => host));
  }

  #startLabelPool(statistics: HaproxyEnvironment["statistics"]): void {
    const { config, files, log, source } = this.#dependencies;
    const name = labelPoolName(config);
    const { view } = source.facts;
    this.#table.begin(view.snapshot());
    this.#balancer = startBalancer({
      config,
      files,
      log,
      name,
      statistics,
      certificateStore: this.#certificates.certificateStore,
      source: {
        pool: () => ({ ...this.#table.assembled().pool, challenges: collectChallenges(view.snapshot()) }),
        backend: (backend) => this.#table.backend(backend),
      },
    });
    this.#unsubscribe = view.subscribe((delta) => {
      this.#applyChange(this.#table.change(delta));
      if (affectsChallenges(delta)) this.#balancer?.change([], true);
    });
  }

  #applyChange({ backends, pool }: TableChange): void {
    if (pool || backends.size > 0) this.#balancer?.change(backends, pool);
    if (pool) this.#updateAcmeHostnames();
    // Publish in a microtask, because a view subscriber must not publish facts from its callback.
    if (pool) queueMicrotask(() => this.#publish());
  }
}

/**
 * Returns the name of the pool that serves task labels: the first entry of `l7_groups`, or `all` if that entry is not a
 * valid pool name.
 */
export function labelPoolName({ l7_groups: groups }: Config): string {
  const [first = ""] = parseGroups(groups);
  return /^[a-z0-9][a-z0-9-]{0,62}$/.test(first) ? first : "all";
}

function buildSharedPorts(
  config: Config,
  statistics: HaproxyEnvironment["statistics"],
  certificateStore: CertificateStore,
): SharedPorts {
  const { list, revision, clientAuthorities } = certificateStore;
  return {
    http: config.l7_http_port,
    https: config.l7_https_port,
    application: config.l7_application_port,
    reservedPorts: statistics === undefined ? [] : [statistics.port],
    tls: { list, revision, ...(clientAuthorities !== undefined && { clientAuthorities }) },
  };
}

export function parseStatisticsAddress(text: string): HaproxyEnvironment["statistics"] {
  if (text === "") return undefined;
  const [, host = "", digits = ""] = /^\[?(.+?)\]?:(\d{1,5})$/.exec(text) ?? [];
  const [ip, port] = [tryParseIp(host), Number(digits)];
  if (ip !== undefined && port > 0 && port < 65_536) return { address: formatIp(ip), port };
  throw new NetError("invalid", {
    tried: "use the setting l7_statistics",
    said: `${JSON.stringify(text)} is not an IP address and port`,
    remedy: "use a value such as 127.0.0.1:9090, or an empty value to disable statistics",
  });
}

/** Describes a pool as a task with the virtual IP `<pool>.dcos-net` on each frontend port. */
function buildPoolTask(name: string, { frontends }: Pool, agent: LocalAgent): Task {
  const ports = frontends.map(({ port }): TaskPort => {
    return { protocol: "tcp", container: port, vips: [`/${name}:${port}`] };
  });
  return {
    id: `pool.${name}`,
    name,
    agent,
    ports,
    mode: "host",
    runtime: "other",
    state: "running",
    observer: "node",
    framework: { id: localFrameworkId("balancer", agent, "dcos-net"), name: "dcos-net" },
    discovery: { visibility: "cluster", ports: publishedPorts(ports) },
    addresses: agent.addresses.map((address) => ({ address })),
    agentPorts: nodePorts(ports),
    health: "unknown",
  };
}
