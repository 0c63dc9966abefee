import { LOCAL_NETWORKS } from "../../agent/cluster/local-networks.ts";
import type { Config } from "../../agent/config/config.ts";
import { ENGINE_CONTAINERS } from "../../agent/contracts/containers.ts";
import type { RunningFeature } from "../../agent/feature.ts";
import { followDaemonOptions } from "../../agent/host/docker-daemon.ts";
import { needsEarlyQdisc } from "../../agent/host/early-qdisc.ts";
import { createEngineRootFinder } from "../../agent/host/engine-root.ts";
import { findPortHolder } from "../../agent/host/port-holder.ts";
import { listListeningSockets } from "../../agent/host/socket-table.ts";
import type { SlotValues } from "../../agent/http/state-slot.ts";
import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import { listDnsAddresses } from "../../cluster/networks/name-servers.ts";
import type { AttachmentObserver, JoinedEndpoint } from "../../cnm-driver/attachment.ts";
import { DockerDriver, type DriverDependencies } from "../../cnm-driver/driver.ts";
import { createDockerEngine, type Engine } from "../../cnm-driver/engine.ts";
import { DockerInquiry } from "../../cnm-driver/gateway/inquiry.ts";
import { GatewayNetwork } from "../../cnm-driver/gateway/network.ts";
import type { HostListener } from "../../cnm-driver/host-port-choice.ts";
import { forgetNeighbors } from "../../cnm-driver/neighbors.ts";
import type { DockerOverlay } from "../../cnm-driver/overlay.ts";
import { type NetworkDelay, Reconciler } from "../../cnm-driver/reconcile.ts";
import type { RecordedPort } from "../../cnm-driver/record.ts";
import { Repairer } from "../../cnm-driver/repair.ts";
import { openPluginSocket, type PluginSocket } from "../../cnm-driver/socket.ts";
import type { Kernel, LinkLookup } from "../../kernel/kernel.ts";
import { currentLinks } from "../../kernel/listings.ts";
import { equalIp } from "../../lib/address.ts";
import { createDockerDetector } from "../../lib/clients/docker-presence.ts";
import { type Cancel, type Clock, systemClock } from "../../lib/clock.ts";
import { messageOf } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { type Controller, startController } from "../../lib/scheduling/controller.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import { REST_MS } from "../../lib/scheduling/rest.ts";
import type { Retries } from "../../lib/scheduling/retries.ts";
import type { Files } from "../../lib/storage/files.ts";
import { ContainerMtus } from "../../overlay/agent/container-mtu.ts";
import { CONTAINER_ENGINE, type ContainerEngine } from "../../overlay/agent/inputs.ts";
import { listServiceRanges } from "../../overlay/agent/service-ranges.ts";
import { createLocalNetworks } from "./local-networks.ts";
import { buildDockerOverlays } from "./overlays.ts";
import { USER_NETWORKS } from "./rules.ts";
import { removeAbandonedEndpoints } from "./uninstalled.ts";
import { assessUserNetworks } from "./user-networks.ts";

const MIN_GAP_MS = 500;
const MAX_GAP_MS = 5000;
const BACKOFF_MS = { first: 1000, max: 10_000 };
/** Docker lists a network shortly after the driver has created it. */
const LISTING_WAIT_MS = 2000;
const LISTING_POLL_MS = 200;

export interface DockerDependencies
  extends Pick<DriverDependencies, "createClusterNetwork" | "checkStaticAddress" | "notifyStateChanged"> {
  readonly onRestored?: () => void;
  readonly config: Config;
  readonly kernel: Kernel;
  readonly files: Files;
  readonly log: Log;
  readonly retries: Retries;
  readonly bootId: string;
  readonly clock?: Clock;
}

/** The parts that the driver's calls need before the service exists. */
interface DockerParts {
  readonly engine: Engine;
  readonly gatewayNetwork: GatewayNetwork;
  readonly joinDelays: Set<() => Promise<void>>;
  requestPass?: () => void;
  onNetworkCreated?: () => void;
}

/**
 * Opens the plugin socket and starts reconciling Docker's networks. The socket opens before the cluster is known,
 * because a starting Docker engine may call the plugin while holding locks. If a call needs the overlays, it waits a
 * few seconds for them to be applied.
 */
export async function startDocker(dependencies: DockerDependencies): Promise<DockerService> {
  const { config, kernel, files, log, bootId, clock = systemClock } = dependencies;
  const stateDir = config.docker_dir;
  const engine = createDockerEngine(config.docker_socket);
  const readDaemonOptions = followDaemonOptions(config.docker_socket);
  const bridgeDefaults = () => readDaemonOptions().bridgeDefaults;
  const gatewayNetwork = new GatewayNetwork({ engine, kernel, clock, log, bridgeDefaults });
  const parts: DockerParts = { engine, gatewayNetwork, joinDelays: new Set() };
  const driver = new DockerDriver({
    kernel,
    files,
    clock,
    log,
    stateDir,
    dataDir: config.data_dir,
    bootId,
    listeners: () => listHostListeners(kernel, config),
    portHolder: describePortHolder,
    findEngineRoot: createEngineRootFinder(config.docker_socket, clock),
    serviceRanges: () => listServiceRanges(config),
    reportedPorts: () => config.docker_reported_ports,
    needsClsact: () => needsEarlyQdisc(config, kernel),
    createClusterNetwork: dependencies.createClusterNetwork,
    checkStaticAddress: dependencies.checkStaticAddress,
    bridgeDefaults,
    awaitGatewayNetwork: (network, binding) => gatewayNetwork.wait(network, () => parts.requestPass?.(), binding),
    notifyStateChanged: dependencies.notifyStateChanged,
    inquiry: new DockerInquiry(engine, clock),
  });
  files.makeDirectory(config.docker_plugin_socket.replace(/\/[^/]*$/, "") || "/");
  const socket = openPluginSocket(config.docker_plugin_socket, async (method, text) => {
    if (method.endsWith("NetworkDriver.Join")) await Promise.all(parts.joinDelays.values().map((wait) => wait()));
    const response = await driver.answer(method, text);
    if (method.endsWith("NetworkDriver.CreateNetwork")) parts.onNetworkCreated?.();
    return response;
  });
  log.info("Docker plugin listens", { socket: config.docker_plugin_socket });
  return new DockerService(dependencies, clock, driver, socket, parts);
}

function describePortHolder(address: string, port: number): string | undefined {
  const holder = findPortHolder(address, port);
  return holder && `${holder.program} (process ${holder.pid})`;
}

/** The running Docker driver. */
export class DockerService implements RunningFeature, ContainerEngine {
  readonly state: SlotValues;
  readonly #driver: DockerDriver;
  readonly #socket: PluginSocket;
  readonly #reconciler: Reconciler;
  /**
   * One loop repairs the kernel state, and the other reconciles networks with Docker. The loops are separate so that an
   * unresponsive Docker engine cannot delay kernel repairs.
   */
  readonly #controllers: readonly [repair: Controller, reconcile: Controller];
  readonly #forgetNeighbors: (overlay: string, addresses: readonly string[]) => void;
  /** The static addresses that were routed to other nodes after the last overlay pass. Undefined before the first. */
  #remoteAddresses: ReadonlySet<string> | undefined;

  constructor(
    { config, kernel, files, log, retries, notifyStateChanged, onRestored }: DockerDependencies,
    clock: Clock,
    driver: DockerDriver,
    socket: PluginSocket,
    private readonly parts: DockerParts,
  ) {
    this.#driver = driver;
    this.#socket = socket;
    this.#forgetNeighbors = (overlay, addresses) =>
      forgetNeighbors({ kernel, log, store: driver.store }, overlay, addresses);
    const repairer = new Repairer({ kernel, files, log, driver, onRestored });
    const containerMtus = new ContainerMtus(kernel, log);
    const reconciler = new Reconciler(parts.engine, driver, log, parts.gatewayNetwork);
    this.#reconciler = reconciler;
    const isInstalled = createDockerDetector(config.docker_socket);
    const reconcileNetworks = async (): Promise<string | undefined> => {
      if (!(await isInstalled())) {
        reconciler.skip(driver.overlays.current() ?? []);
        removeAbandonedEndpoints(kernel, driver, log);
        return undefined;
      }
      const overlays = driver.overlays.current();
      if (overlays !== undefined) await reconciler.pass(overlays, clock.now()).finally(() => driver.gateways.repair());
      return reconciler.conflicts;
    };
    this.#controllers = [
      startReconciler(clock, retries, "kernel-state", "reconcile the kernel state of Docker networks", async () => {
        const overlays = driver.overlays.current();
        if (overlays === undefined) return undefined;
        const bound = driver.store.networks().filter(({ isBound }) => isBound === true);
        // The overlays may change during a write, so each call uses the current list.
        for (const { overlay } of bound) await driver.network.rebind(overlay, driver.overlays.current() ?? overlays);
        repairer.pass(driver.overlays.current() ?? overlays);
        if (driver.store.endpoints().length > 0) containerMtus.adjust(currentLinks(kernel));
        return undefined;
      }),
      startReconciler(clock, retries, "networks", "reconcile networks with Docker", () => {
        const wasPending = this.isPending();
        return reconcileNetworks().finally(() => wasPending && !this.isPending() && notifyStateChanged?.());
      }),
    ];
    parts.requestPass = () => this.#controllers[1].requestUrgently();
    const localNetworks = createLocalNetworks(driver.store);
    const userNetworks = {
      current: () =>
        assessUserNetworks(reconciler.listed, driver.store, (overlay) =>
          (driver.overlays.current() ?? []).some(({ name, internal }) => name === overlay && internal === true),
        ),
      refresh: () => this.#awaitListing(clock),
    };
    parts.onNetworkCreated = () => {
      // The other nodes must learn that a network is local before they learn of its first container.
      notifyStateChanged?.();
      // The first pass over a network rewrites the rules of all its endpoints, so it should precede them.
      this.#controllers[0].requestUrgently();
      void userNetworks.refresh().then(notifyStateChanged);
    };
    this.state = {
      ...CONTAINER_ENGINE.provide(() => this),
      ...ENGINE_CONTAINERS.provide(() => this),
      ...LOCAL_NETWORKS.provide(() => localNetworks),
      ...USER_NETWORKS.provide(() => userNetworks),
    };
  }

  /** Waits until the reconciler has seen the networks that are local or use the dcos IPAM driver. */
  async #awaitListing(clock: Clock): Promise<void> {
    const isListed = (): boolean => {
      const listed = new Set(this.#reconciler.listed.map(({ id }) => id));
      const isComplete = this.#driver.store
        .networks()
        .every(({ id, isLocal, foreignIpam }) => listed.has(id) || (foreignIpam && !isLocal));
      if (!isComplete) this.parts.requestPass?.();
      return isComplete;
    };
    await pollUntil(clock, LISTING_WAIT_MS, isListed, { fixedMs: LISTING_POLL_MS });
  }

  overlayApplied({ cluster, node, networks }: AppliedOverlay): void {
    this.#followStaticAddresses(cluster, node);
    const overlays = buildDockerOverlays(cluster, node, networks);
    const previous = this.#driver.overlays.current();
    if (Bun.deepEquals(overlays, previous)) return;
    this.#driver.overlays.set(overlays);
    // Each pass covers all networks, so it skips the rate limit only if the change gives it work to do.
    const request = (controller: Controller, isAffected: (overlay: DockerOverlay) => boolean): void => {
      if (Bun.deepEquals(overlays.filter(isAffected), previous?.filter(isAffected))) controller.request();
      else controller.requestUrgently();
    };
    const [repair, reconcile] = this.#controllers;
    const inUse = new Set(this.#driver.store.networks().map(({ overlay }) => overlay));
    request(repair, ({ name }) => inUse.has(name));
    request(reconcile, ({ project }) => project === undefined);
  }

  /** If an address has moved to or from another node, the local containers have cached the wrong MAC address. */
  #followStaticAddresses({ overlays, staticNodes }: AppliedOverlay["cluster"], self: string): void {
    const before = this.#remoteAddresses;
    const remote = new Set([...(staticNodes ?? [])].flatMap(([address, node]) => (node === self ? [] : address)));
    this.#remoteAddresses = remote;
    for (const overlay of overlays) {
      const moved = overlay.static?.filter((address) => remote.has(address) !== before?.has(address)) ?? [];
      if (moved.length > 0) this.#forgetNeighbors(overlay.name, moved);
    }
  }

  readonly bridges: ContainerEngine["bridges"] = () => this.#driver.store.networks().map(({ bridge }) => bridge);

  findDelay(name: string): NetworkDelay | undefined {
    const overlay = this.#driver.overlays.current()?.find((each) => each.name === name);
    return overlay && this.#reconciler.findDelay(overlay);
  }

  isPending(): boolean {
    const isPending = (overlay: DockerOverlay): boolean =>
      overlay.project === undefined && this.#reconciler.findDelay(overlay)?.isBlocked === false;
    return this.#driver.overlays.current()?.some(isPending) ?? true;
  }

  /** Returns true if this driver provides the Docker network. */
  hasNetwork(id: string): boolean {
    return this.#driver.store.network(id) !== undefined;
  }

  countNetworks(overlay: string): number {
    return this.#driver.store.networks().filter((network) => network.overlay === overlay).length;
  }

  /** Lists the containers that are attached to overlays, including those from before the agent started. */
  attachments(links?: LinkLookup): readonly JoinedEndpoint[] {
    return this.#driver.sandboxes.attachments(links);
  }

  /** Lists the host ports on which Docker's proxy accepts IPv6 clients for a container on an overlay. */
  proxiedPorts(): (RecordedPort & { readonly address: string })[] {
    return this.#driver.gateways.listCarriers().flatMap(({ endpoint: { addresses, ports } }) => {
      const address = addresses.find((each) => !each.includes(":"))?.replace(/\/.*/, "");
      const onIpv6 = ports.filter(({ hostIp }) => hostIp?.includes(":") ?? true);
      return address === undefined ? [] : onIpv6.map((port) => ({ ...port, address }));
    });
  }

  /** Sets or removes the only observer. It receives only later changes, so call {@link attachments} afterwards. */
  observe(observer: AttachmentObserver | undefined): void {
    this.#driver.sandboxes.observe(observer);
  }

  delayJoins(wait: () => Promise<void>): Cancel {
    this.parts.joinDelays.add(wait);
    return () => void this.parts.joinDelays.delete(wait);
  }

  async stop(): Promise<void> {
    await this.#socket.close();
    this.#driver.gateways.stop();
    await Promise.all(this.#controllers.map((controller) => controller.stop()));
  }
}

/** Runs `pass` periodically. Any problem that it returns or throws is reported under the operation name `what`. */
function startReconciler(
  clock: Clock,
  retries: Retries,
  name: string,
  what: string,
  pass: () => Promise<string | undefined>,
): Controller {
  return startController(clock, {
    name,
    run: async () => retries.note(what, await pass()),
    pace: [MAX_GAP_MS, REST_MS],
    minGapMs: MIN_GAP_MS,
    backoff: BACKOFF_MS,
    onFailure: (error) => retries.note(what, messageOf(error)),
  });
}

/** Lists the host's listening sockets. NAT does not see the DNS server's untracked queries (dns/notrack.ts). */
function listHostListeners(kernel: Kernel, config: Config): HostListener[] {
  const isUntracked = config.dns === "on" && config.dns_notrack === "on";
  const addresses = isUntracked ? listDnsAddresses(config) : [];
  return kernel.enter(listListeningSockets).map((socket) => ({
    ...socket,
    bypassesNat: socket.port === config.dns_port && addresses.some((ip) => equalIp(ip, socket.ip)),
  }));
}
