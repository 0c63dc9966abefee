import type { FeatureContext, RunningFeature, StopReason } from "../../agent/feature.ts";
import { createEngineRootFinder } from "../../agent/host/engine-root.ts";
import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { JoinedEndpoint } from "../../cnm-driver/attachment.ts";
import { buildLayout } from "../../dns/agent/layout.ts";
import type { RunningDns } from "../../dns/agent/start.ts";
import { createTable } from "../../dns/process/tables.ts";
import { isMounted, type SandboxEndpoint } from "../../dns/sandbox/resolver.ts";
import { isSingleHost, type NamedContainer, toNamedContainer } from "../../dns/short-names.ts";
import type { ClusterNetwork } from "../../inventory/container.ts";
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

/** Sends the cluster's short names and the local Docker containers to the DNS process, which resolves the names. */
export class RunningShortNames implements RunningFeature {
  readonly #dependencies: ShortNamesDependencies;
  readonly #containers = createTable<SandboxEndpoint>((endpointId) =>
    this.#process.feed.mark("containers", endpointId),
  );
  /** The single-host networks of this node's CNI containers, by workload ID. */
  readonly #singleHostNetworks = new Map<string, readonly ClusterNetwork[]>();
  #cluster: AppliedOverlay["cluster"] | undefined;

  constructor(dependencies: ShortNamesDependencies) {
    const { config, kernel, clock, retries, source, dns, docker, own } = dependencies;
    this.#dependencies = dependencies;
    this.#cluster = source.current()?.cluster;
    this.#sendSettings(kernel.addresses());
    own(this.#followInventory());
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

  overlayApplied({ cluster, addresses }: AppliedOverlay): void {
    this.#cluster = cluster;
    this.#sendSettings(addresses);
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

  #sendSettings(addresses: AppliedOverlay["addresses"]): void {
    const { config, dns, source } = this.#dependencies;
    const overlays = this.#cluster?.overlays ?? [];
    dns.dns.setShortNames({
      closedOverlays: overlays.filter(({ closed }) => closed === true).map(({ name }) => name),
      dockerSocket: config.docker_socket,
      layout: buildLayout(this.#cluster, source.self.id, addresses, [...this.#singleHostNetworks.values()].flat()),
    });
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

  #attach(attachments: readonly JoinedEndpoint[]): void {
    for (const endpoint of locateEndpoints(this.#dependencies.kernel, attachments))
      this.#containers.set(endpoint.endpointId, endpoint);
  }

  #followInventory(): () => void {
    const { source, kernel } = this.#dependencies;
    const { facts, self } = source;
    const { feed } = this.#process;
    let hasNetworkChanges = false;
    const named = createTable<NamedContainer>((id, container) => {
      feed.mark("endpoints", id);
      if (this.#trackNetworks(id, container)) hasNetworkChanges = true;
    });
    const syncSubnets = (): void => {
      if (hasNetworkChanges) this.#sendSettings(kernel.addresses());
      hasNetworkChanges = false;
    };
    let known = facts.view.snapshot().inventory;
    for (const workload of known.containers()) named.set(workload.id, toNamedContainer(workload, self.id));
    feed.provide("endpoints", named);
    syncSubnets();
    return facts.view.subscribe((_delta, { inventory }) => {
      for (const id of inventory.containersSince(known)) named.set(id, toNamedContainer(inventory.get(id), self.id));
      known = inventory;
      syncSubnets();
    });
  }

  /** Returns true if the container is or was on a single-host CNI network. Docker's have their own sockets. */
  #trackNetworks(id: string, container: NamedContainer | undefined): boolean {
    const networks = container?.body.networks.filter((each) => isSingleHost(each, "cni")) ?? [];
    if (networks.length === 0) return this.#singleHostNetworks.delete(id);
    this.#singleHostNetworks.set(id, networks);
    return true;
  }
}
