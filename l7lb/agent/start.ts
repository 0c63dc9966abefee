import type { FeatureContext } from "../../agent/feature.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { type LocalAgent, localFrameworkId, nodePorts, publishedPorts } from "../../inventory/adapters/agent.ts";
import { createPublishingSink, type PublishingSink } from "../../inventory/local/sink.ts";
import { keyOfTask, POOL_SOURCE, type Task, type TaskPort } from "../../inventory/task.ts";
import type { Cancel } from "../../lib/clock.ts";
import { POOL_FRAMEWORK } from "../../lib/dcos/names.ts";
import type { BindingSource } from "../../lib/net/bindings.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { ADMIN_ROUTER } from "../admin-router.ts";
import type { LocalCertificate } from "../api/certificate-query.ts";
import { listListeners, PortClaims } from "../listeners.ts";
import type { StandaloneOptions } from "../marathon-lb/standalone-options.ts";
import type { ManagementListener, Pool } from "../pool.ts";
import type { L7State, PoolReport } from "../report.ts";
import { adaptSharedListeners } from "../shared-listeners.ts";
import type { TlsReport, UncoveredHostname } from "../tls/report.ts";
import { RunningAcme } from "./acme.ts";
import { RunningAdminRouter } from "./admin-router.ts";
import { findUncovered, listLocalCertificates } from "./certificate-list.ts";
import { RunningCertificates } from "./certificates.ts";
import { RunningDocuments } from "./documents.ts";
import { RunningLabelPool } from "./label-pool.ts";
import { labelPoolName, listManagementListeners, parseTrustedProxies, scratchDirectory } from "./settings.ts";

/** Interval between checks for completion of the initial sync. */
const POLL_INTERVAL_MS = 100;

export interface L7Dependencies extends Pick<FeatureContext, "clock" | "config" | "files" | "log"> {
  readonly source: ClusterSource;
  /** Updates the agent's status. Absent without an agent. */
  readonly notifyStateChanged?: () => void;
  /** Absent if the load balancer runs without a cluster. */
  readonly bindings?: BindingSource;
  /** Set if the load balancer replaces marathon-lb and reads all tasks from Marathon. */
  readonly standalone?: StandaloneOptions;
  /** The requests on the statistics port that another HTTP server handles. */
  readonly forward?: ManagementListener["forward"];
  /** Stops the HAProxy processes that the current settings no longer need. The returned promise must not reject. */
  readonly removeObsolete?: (isDesired: (pool: string) => boolean) => Promise<void>;
}

/**
 * Runs the agent's layer 7 load balancers: the label pool (configured by task labels), the Edge-LB pools and the Admin
 * Router pool.
 */
export class RunningL7 implements L7State {
  /** Undefined if `l7` is off. */
  readonly labelPool: RunningLabelPool | undefined;
  /** Undefined if ACME is disabled. */
  readonly acme: RunningAcme | undefined;
  readonly #dependencies: L7Dependencies;
  readonly #certificates: RunningCertificates;
  #documents: RunningDocuments | undefined;
  readonly #taskSink: PublishingSink;
  readonly #adminRouter: RunningAdminRouter | undefined;
  readonly #claims = new PortClaims();
  readonly #stopWaiting: Cancel;
  #removing: Promise<void> | undefined;
  #arePortsReleased = false;
  #hasStarted = false;
  /** Cached until the routes or certificates change. */
  #uncovered: readonly UncoveredHostname[] | undefined;

  /** Throws a NetError `invalid` if a setting is invalid. */
  constructor(dependencies: L7Dependencies) {
    const { clock, config, source, forward } = dependencies;
    this.#dependencies = dependencies;
    parseTrustedProxies(config);
    const management = listManagementListeners(config).map((listener) =>
      listener.statistics && forward !== undefined ? { ...listener, forward } : listener,
    );
    this.#taskSink = createPublishingSink(source.facts.publisher, (error) => {
      dependencies.log.error("virtual IP of a pool not published", { problem: error.message });
    });
    if (config.l7_acme !== "") {
      this.acme = new RunningAcme({ ...dependencies, isCovered: (name) => this.#certificates.hasOwn(name) });
    }
    this.#certificates = new RunningCertificates({
      clock,
      directory: config.l7_certificates,
      acmeDirectory: this.acme?.directory,
      clientAuthorities: config.l7_client_authorities,
      stateDir: `${config.state_dir}/l7`,
      spareDirectory: scratchDirectory(config),
      haproxy: config.l7_haproxy,
      files: dependencies.files,
      log: dependencies.log,
      onChange: () => this.#applyCertificates(),
    });
    const { certificateStore } = this.#certificates;
    if (config.l7 === "on") {
      this.labelPool = new RunningLabelPool({
        ...dependencies,
        certificateStore,
        claims: this.#claims,
        onListeners: () => this.#handleBalancerChange(),
        adapt: (pool) => this.#adaptLabelPool(pool, management),
        onChange: () => {
          this.#updateAcmeHostnames();
          // Publish in a microtask, because a view subscriber must not publish facts from its callback.
          queueMicrotask(() => this.#publish());
        },
      });
    }
    if (config.l7_admin_router === "on")
      this.#adminRouter = new RunningAdminRouter({
        ...dependencies,
        certificateStore,
        claims: this.#claims,
        canStart: () => this.#arePortsReleased,
      });
    this.#stopWaiting = startTimer(clock, "start", POLL_INTERVAL_MS, () => this.#startIfReady());
  }

  *pools(): Generator<PoolReport> {
    yield* this.#documents?.reports() ?? [];
    if (this.labelPool !== undefined) yield this.labelPool.report();
  }

  certificates(): ReadonlyMap<string, readonly string[]> {
    return new Map(this.#certificates.certificateStore.reports.map(({ file, names }) => [file, names]));
  }

  tls(): TlsReport {
    const problems = this.#certificates.problems();
    const { reports: certificates } = this.#certificates.certificateStore;
    const adminRouter = this.#adminRouter?.problem;
    const refusals = [...(this.acme?.problems() ?? [])];
    const isProxied = this.#dependencies.config.l7_trusted_proxies !== "";
    const uncovered = this.#findUncovered().filter(({ hasLogin }) => this.acme || (hasLogin && !isProxied));
    const { startProblem } = this.#certificates;
    return {
      certificates,
      problems,
      refusals,
      ...((this.acme || uncovered.length > 0) && { uncovered }),
      ...(startProblem !== undefined && { startProblem }),
      ...(adminRouter !== undefined && { adminRouter }),
    };
  }

  /** Returns undefined until the load balancer knows its hostnames. */
  listCertificates(): LocalCertificate[] | undefined {
    if (!this.#hasStarted) return undefined;
    const { reports } = this.#certificates.certificateStore;
    const others = listLocalCertificates(reports, this.#certificates.problems(), this.#findUncovered());
    return [...(this.acme?.list(reports) ?? []), ...others];
  }

  #findUncovered(): readonly UncoveredHostname[] {
    if (!this.#hasStarted || this.labelPool === undefined) return [];
    this.#uncovered ??= findUncovered(this.labelPool.report().pool(), this.#certificates.certificateStore, this.acme);
    return this.#uncovered;
  }

  /** Applies the live settings. HAProxy reloads only if its configuration changes. */
  reload(): void {
    for (const { balancer } of this.pools()) balancer()?.change([], true);
    this.#adminRouter?.change();
  }

  /** Stops managing the pools, but leaves their HAProxy processes running. */
  async stop(): Promise<void> {
    this.#stopWaiting();
    await this.#removing;
    await this.acme?.stop();
    await this.#certificates.stop();
    await this.#adminRouter?.stop();
    await this.#documents?.stop();
    await this.labelPool?.stop();
  }

  /** Leaves HAProxy unchanged until the initial sync completes; a partial view would remove live backends. */
  #startIfReady(): void {
    const { config, source } = this.#dependencies;
    if (source.isSettled) this.#removing ??= this.#removeObsolete();
    if (!this.#arePortsReleased || !this.#certificates.isReady || this.labelPool?.isWaitingForTasks) return;
    if (this.labelPool !== undefined && this.#documents === undefined) {
      // The pools start first, because their ports determine the label pool's listeners.
      this.#documents = new RunningDocuments({
        ...this.#dependencies,
        certificateStore: this.#certificates.certificateStore,
        claims: this.#claims,
        onListeners: () => this.#handleBalancerChange(),
        reservedNames: [labelPoolName(config), ADMIN_ROUTER],
        onChange: () => {
          this.labelPool?.report().balancer()?.change([], true);
          this.#publish();
        },
      });
      return;
    }
    if (this.labelPool?.canStart === false) return;
    this.#stopWaiting();
    this.#hasStarted = true;
    this.labelPool?.start();
    this.#publish();
    this.#updateAcmeHostnames();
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

  #adaptLabelPool(pool: Pool, management: readonly ManagementListener[]): Pool {
    const others = [...(this.#documents?.reports() ?? [])].flatMap((report) => listListeners(report.pool()));
    return adaptSharedListeners(pool, { management, others });
  }

  /** Publishes each load balancer as a task, which gives its pool a cluster-wide virtual IP and DNS name. */
  #publish(): void {
    if (!this.#hasStarted) return;
    const { id, addresses } = this.#dependencies.source.self;
    const agent = { id, addresses: [...addresses] };
    const served = [...this.pools()].map((report) => ({
      name: report.name,
      ports: listServedPorts(report, this.#listPublishedPorts(report.name, agent)),
    }));
    this.#taskSink.replace(served.map(({ name, ports }) => buildPoolTask(name, ports, agent)));
  }

  #handleBalancerChange(): void {
    this.#publish();
    this.#dependencies.notifyStateChanged?.();
  }

  /** Returns the ports in the pool's current task, which may be from the previous run of the agent. */
  #listPublishedPorts(name: string, agent: LocalAgent): readonly number[] {
    const tasks = this.#dependencies.source.facts.view.snapshot().inventory.registrations;
    const ports = tasks.get(keyOfTask(buildPoolTask(name, [], agent)))?.body.ports ?? [];
    return ports.flatMap(({ container }) => container ?? []);
  }

  /**
   * Passes changed certificates to all pools. Also reevaluates the task labels, because a label may refer to a
   * certificate that was missing before.
   */
  #applyCertificates(): void {
    this.labelPool?.refresh();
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
    this.#uncovered = undefined;
    const routes = this.labelPool?.report().pool().routes ?? [];
    this.acme?.setHostnames(routes.map(({ host }) => host));
  }
}

/**
 * Lists the frontend ports on which a pool listens. Until the reconciler has attached, it assumes that HAProxy still
 * serves the `published` ports, so that an agent restart does not withdraw the virtual IP. A new port must wait, because
 * its virtual IP would refuse connections until HAProxy listens.
 */
function listServedPorts({ pool, balancer }: PoolReport, published: readonly number[]): number[] {
  const { listeners, failure } = balancer() ?? {};
  const ports = pool().frontends.map(({ port }) => port);
  if (listeners === undefined) return failure === undefined ? ports.filter((port) => published.includes(port)) : [];
  const open = new Set(listeners.map(({ port }) => port));
  return ports.filter((port) => open.has(port));
}

/** Describes a pool as a task with the virtual IP `<pool>.dcos-net` on each port. */
function buildPoolTask(name: string, numbers: readonly number[], agent: LocalAgent): Task {
  const ports = numbers.map((port): TaskPort => {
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
    framework: { id: localFrameworkId(POOL_SOURCE, agent, POOL_FRAMEWORK), name: POOL_FRAMEWORK },
    discovery: { visibility: "cluster", ports: publishedPorts(ports) },
    addresses: agent.addresses.map((address) => ({ address })),
    agentPorts: nodePorts(ports),
    health: "unknown",
  };
}
