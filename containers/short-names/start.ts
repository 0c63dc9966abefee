import type { FeatureContext, RunningFeature, StopReason } from "../../agent/feature.ts";
import { createEngineRootFinder } from "../../agent/host/engine-root.ts";
import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { JoinedEndpoint } from "../../cnm-driver/attachment.ts";
import type { RunningDns } from "../../dns/agent/start.ts";
import { createTable } from "../../dns/process/tables.ts";
import { isMounted, type SandboxEndpoint } from "../../dns/sandbox/resolver.ts";
import { type NamedContainer, toNamedContainer } from "../../dns/short-names.ts";
import { contains, formatIp, formatPrefix } from "../../lib/address.ts";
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

  constructor(dependencies: ShortNamesDependencies) {
    const { config, kernel, clock, retries, source, dns, docker, own } = dependencies;
    this.#dependencies = dependencies;
    this.#setOverlays(source.current()?.cluster, kernel.addresses());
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
    this.#setOverlays(cluster, addresses);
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

  #setOverlays(cluster: AppliedOverlay["cluster"] | undefined, addresses: AppliedOverlay["addresses"]): void {
    const { config, dns } = this.#dependencies;
    const { overlays = [], nodes = [] } = cluster ?? {};
    const ranges = overlays.flatMap(({ name, v4, v6 }) =>
      [v4, v6].flatMap((range) => (range === undefined ? [] : { overlay: name, subnet: range.subnet })),
    );
    const gateways = addresses.filter(({ address }) => ranges.some(({ subnet }) => contains(subnet, address.ip)));
    dns.dns.setShortNames({
      closedOverlays: overlays.filter(({ closed }) => closed === true).map(({ name }) => name),
      dockerSocket: config.docker_socket,
      layout: {
        ranges: ranges.map(({ overlay, subnet }) => ({ overlay, subnet: formatPrefix(subnet) })),
        gateways: gateways.map(({ address }) => formatIp(address.ip)),
        hasPeers: nodes.length > 1,
      },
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
    const { facts, self } = this.#dependencies.source;
    const { feed } = this.#process;
    const named = createTable<NamedContainer>((id) => feed.mark("endpoints", id));
    let known = facts.view.snapshot().inventory;
    for (const workload of known.containers()) named.set(workload.id, toNamedContainer(workload, self.id));
    feed.provide("endpoints", named);
    return facts.view.subscribe((_delta, { inventory }) => {
      for (const id of inventory.containersSince(known)) named.set(id, toNamedContainer(inventory.get(id), self.id));
      known = inventory;
    });
  }
}
