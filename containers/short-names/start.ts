import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { hostVethName } from "../../cnm-driver/endpoint-link.ts";
import type { DnsCompanion, RunningDns } from "../../dns/agent/start.ts";
import { createClientNames } from "../../dns/client-names.ts";
import type { SandboxHandover } from "../../dns/sandbox/handover.ts";
import { SANDBOX_TABLES, type SandboxEndpoint, SandboxResolver } from "../../dns/sandbox/resolver.ts";
import { ShortNames } from "../../dns/short-names.ts";
import { createEngineRootFinder } from "../docker/engine-root.ts";
import type { DockerService } from "../docker/start.ts";
import { locateEndpoints } from "./namespaces.ts";

const SERVE_OPERATION = "resolve short names in Docker containers";
const RESTORE_OPERATION = "resolve short names in running Docker containers";
const IMPACT = "the container cannot resolve the names of containers on other hosts";

export interface ShortNamesDependencies
  extends Pick<FeatureContext, "config" | "kernel" | "log" | "clock" | "retries"> {
  readonly source: ClusterSource;
  readonly dns: RunningDns;
  readonly docker: DockerService | undefined;
}

/** Connects the resolver inside containers to the Docker driver, the cluster's facts and the DNS server. */
export class RunningShortNames implements RunningFeature, DnsCompanion {
  readonly #dependencies: ShortNamesDependencies;
  readonly #shortNames: ShortNames;
  readonly #resolver: SandboxResolver;
  readonly #findEngineRoot: () => string | undefined;
  readonly #unfollow: () => void;
  #closedOverlays: ReadonlySet<string> = new Set();
  #revision = 0;

  constructor(dependencies: ShortNamesDependencies) {
    const { config, kernel, clock, log, retries, source, dns, docker } = dependencies;
    this.#dependencies = dependencies;
    this.#findEngineRoot = createEngineRootFinder(config.docker_socket, clock);
    const known = source.current()?.cluster;
    if (known !== undefined) this.overlayApplied({ cluster: known });
    const shortNames = new ShortNames({ self: source.self.id, isClosed: (name) => this.#closedOverlays.has(name) });
    this.#shortNames = shortNames;
    this.#unfollow = shortNames.follow(source.facts.view);
    dns.dns.server.setClientNames(createClientNames({ shortNames, isLoading: dns.isLoading, isLive: true }));
    shortNames.onChange(() => this.#revision++);
    this.#resolver = new SandboxResolver({
      table: SANDBOX_TABLES.agent,
      kernel,
      clock,
      log,
      shortNames,
      cluster: dns.dns.server,
      isLoading: dns.isLoading,
      // The host end of a veth pair has a carrier once Docker has activated the other end in the container.
      isRunning: (endpointId) => kernel.link(hostVethName(endpointId))?.running === true,
      findRuntimeRoot: this.#findEngineRoot,
      onProblem: (problem) => retries.note(SERVE_OPERATION, problem, IMPACT),
    });
    docker?.observe({
      attach: (attachment) => {
        this.#revision++;
        return this.#resolver.attachAll(locateEndpoints(kernel, [attachment]));
      },
      detach: (endpointId) => {
        this.#revision++;
        this.#resolver.detach(endpointId);
      },
      isAbandoned: (endpointId) => this.#resolver.isAbandoned(endpointId),
    });
    dns.setCompanion(this);
  }

  overlayApplied({ cluster }: Pick<AppliedOverlay, "cluster">): void {
    const closed = new Set(cluster.overlays.filter(({ closed }) => closed === true).map(({ name }) => name));
    if (!Bun.deepEquals(closed, this.#closedOverlays)) this.#revision++;
    this.#closedOverlays = closed;
  }

  takeOver(): Promise<void> {
    return this.#dependencies.retries.attempt(RESTORE_OPERATION, () => this.#resolver.attachAll(this.#listEndpoints()));
  }

  handover(): SandboxHandover | undefined {
    const { source } = this.#dependencies;
    const endpoints = this.#listEndpoints();
    if (endpoints.length === 0 && !this.#shortNames.hasClients()) return undefined;
    const snapshot = source.facts.view.snapshot();
    // After a rollback, the standby responder runs an earlier release, which requires the second list.
    const facts = { endpoints: [...snapshot.endpoints.values()], lostEndpoints: [] };
    const closedOverlays = [...this.#closedOverlays];
    const runtimeRoot = endpoints.length === 0 ? undefined : this.#findEngineRoot();
    return { self: source.self.id, closedOverlays, endpoints, runtimeRoot, facts };
  }

  revision(): number | undefined {
    return this.#resolver.size > 0 || this.#shortNames.hasClients() ? this.#revision : undefined;
  }

  async release(): Promise<void> {
    this.#dependencies.docker?.observe(undefined);
    this.#unfollow();
    await this.#resolver.stop();
  }

  /** The resolver keeps running until the DNS feature has started the standby responder and calls `release`. */
  stop(): void {}

  #listEndpoints(): SandboxEndpoint[] {
    const { kernel, docker } = this.#dependencies;
    return locateEndpoints(kernel, docker?.attachments() ?? []);
  }
}
