import type { FeatureContext, RunningFeature, StopReason } from "../../agent/feature.ts";
import { createEngineRootFinder } from "../../agent/host/engine-root.ts";
import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Attachment } from "../../cnm-driver/attachment.ts";
import type { RunningDns } from "../../dns/agent/start.ts";
import { createTable } from "../../dns/process/tables.ts";
import { isMounted, type SandboxEndpoint } from "../../dns/sandbox/resolver.ts";
import { messageOf } from "../../lib/error.ts";
import type { DockerService } from "../docker/start.ts";
import { locateEndpoints } from "./namespaces.ts";

const SERVE_OPERATION = "resolve short names in Docker containers";
const RESTORE_OPERATION = "resolve short names in running Docker containers";
const IMPACT = "the container cannot resolve the names of containers on other hosts";

export interface ShortNamesDependencies
  extends Pick<FeatureContext, "config" | "kernel" | "log" | "clock" | "retries" | "own"> {
  readonly source: ClusterSource;
  readonly dns: RunningDns;
  readonly docker: DockerService | undefined;
}

/** Sends the cluster's endpoints and the local Docker containers to the DNS process, which resolves short names. */
export class RunningShortNames implements RunningFeature {
  readonly #dependencies: ShortNamesDependencies;
  readonly #containers = createTable<SandboxEndpoint>((endpointId) =>
    this.#process.feed.mark("containers", endpointId),
  );

  constructor(dependencies: ShortNamesDependencies) {
    const { config, kernel, clock, retries, source, dns, docker, own } = dependencies;
    this.#dependencies = dependencies;
    this.#setOverlays(source.current()?.cluster.overlays ?? []);
    own(this.#followEndpoints());
    this.#process.feed.provide("containers", this.#containers);
    void retries.attempt(RESTORE_OPERATION, () => this.#attachRunning());
    const findRuntimeRoot = createEngineRootFinder(config.docker_socket, clock);
    docker?.observe({
      attach: async (attachment) => {
        this.#attach([attachment]);
        await dns.flushContainers();
      },
      detach: (endpointId) => this.#containers.set(endpointId, undefined),
      isAbandoned: (endpointId) => {
        const namespace = this.#process.report?.namespaces[endpointId];
        return namespace !== undefined && !isMounted({ kernel, findRuntimeRoot }, namespace);
      },
    });
  }

  get #process(): RunningDns["dns"]["process"] {
    return this.#dependencies.dns.dns.process;
  }

  overlayApplied({ cluster }: AppliedOverlay): void {
    this.#setOverlays(cluster.overlays);
  }

  stateChanged(): void {
    this.#dependencies.retries.note(SERVE_OPERATION, this.#process.report?.containerProblem, IMPACT);
  }

  /** The DNS process keeps answering in the containers, unless the feature is disabled. */
  stop(reason: StopReason): void {
    const { docker, dns, retries } = this.#dependencies;
    docker?.observe(undefined);
    if (reason !== "disabled") return;
    retries.note(SERVE_OPERATION, undefined);
    dns.dns.setShortNames(undefined);
    for (const table of ["containers", "endpoints"] as const) this.#process.feed.provide(table, undefined);
  }

  #setOverlays(overlays: AppliedOverlay["cluster"]["overlays"]): void {
    const { config, dns } = this.#dependencies;
    const closedOverlays = overlays.filter(({ closed }) => closed === true).map(({ name }) => name);
    dns.dns.setShortNames({ closedOverlays, dockerSocket: config.docker_socket });
  }

  #attachRunning(): void {
    const { docker, log } = this.#dependencies;
    try {
      this.#attach(docker?.attachments() ?? []);
    } catch (error) {
      log.warn("the DNS standby responder cannot get the short names", { problem: messageOf(error) });
      throw error;
    }
  }

  #attach(attachments: readonly Attachment[]): void {
    for (const endpoint of locateEndpoints(this.#dependencies.kernel, attachments))
      this.#containers.set(endpoint.endpointId, endpoint);
  }

  #followEndpoints(): () => void {
    const { view } = this.#dependencies.source.facts;
    const { feed } = this.#process;
    feed.provide("endpoints", {
      keys: () => [...view.snapshot().endpoints.keys(), ...view.snapshot().lostEndpoints.keys()],
      get(key) {
        const { endpoints, lostEndpoints } = view.snapshot();
        const fact = endpoints.get(key) ?? lostEndpoints.get(key);
        return fact && { fact, isLost: !endpoints.has(key) };
      },
    });
    return view.subscribe(({ endpoints, lostEndpoints }) => {
      for (const { added, changed, removed } of [endpoints, lostEndpoints])
        for (const { key } of [...added, ...changed, ...removed]) feed.mark("endpoints", key);
    });
  }
}
