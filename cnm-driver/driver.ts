import { equalIp, type Ip, type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import type { Services } from "../lib/services.ts";
import { AddressHistory } from "./address-history.ts";
import { dispatchCall, type PluginResponse } from "./answer.ts";
import type { ClusterNetworkRequest } from "./binding.ts";
import { NO_DEFAULTS } from "./bridge-defaults.ts";
import { ContainerKeys } from "./container-keys.ts";
import { GatewayTakeover, type TakeoverDependencies } from "./gateway/takeover.ts";
import type { HostPortContext } from "./host-port-choice.ts";
import { IpamDriver } from "./ipam.ts";
import { findLostLeases } from "./lease.ts";
import { LostEndpoints } from "./lost-endpoints.ts";
import { buildMethodTable, type Method } from "./method.ts";
import { type NetworkDependencies, NetworkDriver } from "./network.ts";
import type { DockerOverlay } from "./overlay.ts";
import { OwnHostnames } from "./own-hostname.ts";
import { createPendingValue, type PendingValue } from "./ready.ts";
import { Sandboxes } from "./sandbox.ts";
import { DockerStore } from "./store.ts";

/** How long a call from Docker waits until this node's overlays are known. */
const OVERLAY_WAIT_MS = 5000;

export interface DriverDependencies extends HostPortContext, Pick<Services, "files" | "log" | "clock"> {
  /** Directory for network and endpoint records. */
  readonly stateDir: string;
  /** Lease directory, shared with CNI. */
  readonly dataDir: string;
  readonly bootId: string;
  /** Returns the DNS addresses and virtual IP pools, which containers on internal networks need routes to. */
  readonly serviceRanges?: () => readonly Prefix[];
  /** Reads the `docker_reported_ports` setting. */
  readonly reportedPorts?: NetworkDependencies["reportedPorts"];
  readonly needsClsact?: NetworkDependencies["needsClsact"];
  /** Returns Docker's root directory, such as `/proc/812/root`, if the engine has its own mount namespace. */
  readonly findEngineRoot?: () => string | undefined;
  /** Creates a cluster network and resolves once this node has applied it. */
  readonly createClusterNetwork?: ((request: ClusterNetworkRequest) => Promise<unknown>) | undefined;
  /** Rejects if a container cannot have a static address, for example because it is in use on another node. */
  readonly checkStaticAddress?: ((overlay: string, ip: Ip) => Promise<void>) | undefined;
  readonly bridgeDefaults?: NetworkDependencies["bridgeDefaults"];
  /** Without this function, Docker reports no ports. */
  readonly awaitGatewayNetwork?: NetworkDependencies["awaitGatewayNetwork"];
  readonly inquiry?: TakeoverDependencies["inquiry"];
  /** Called after the ports that Docker's proxy serves may have changed. */
  readonly notifyStateChanged?: (() => void) | undefined;
}

/** The network driver, the IPAM driver and their shared state. Used by the plugin socket and the repair loop. */
export class DockerDriver {
  readonly store: DockerStore;
  readonly network: NetworkDriver;
  readonly ipam: IpamDriver;
  readonly sandboxes: Sandboxes;
  readonly lost: LostEndpoints;
  readonly gateways: GatewayTakeover;
  readonly hostnames: OwnHostnames;
  readonly overlays: PendingValue<readonly DockerOverlay[]>;
  readonly #methods: ReadonlyMap<string, Method>;

  constructor(dependencies: DriverDependencies) {
    const { kernel, files, clock, log, stateDir, dataDir, bootId, listeners, portHolder } = dependencies;
    const { serviceRanges = () => [], findEngineRoot = () => undefined, createClusterNetwork } = dependencies;
    this.store = new DockerStore(files, stateDir, log);
    this.overlays = createPendingValue(clock, "the overlays of this node", OVERLAY_WAIT_MS);
    const history = new AddressHistory(files, stateDir, log);
    const overlays = () => this.overlays.current() ?? [];
    this.sandboxes = new Sandboxes({ kernel, clock, log, store: this.store, overlays, serviceRanges, findEngineRoot });
    const { bridgeDefaults = () => NO_DEFAULTS } = dependencies;
    this.lost = new LostEndpoints({
      kernel,
      clock,
      store: this.store,
      sandboxes: this.sandboxes,
      overlays,
      bridgeDefaults,
    });
    this.hostnames = new OwnHostnames({ files, clock, log, store: this.store, stateDir, findEngineRoot });
    const { awaitGatewayNetwork = async () => false, inquiry } = dependencies;
    this.gateways = new GatewayTakeover({
      kernel,
      files,
      clock,
      store: this.store,
      overlays,
      findEngineRoot,
      inquiry,
      onPortsChanged: () => dependencies.notifyStateChanged?.(),
    });
    this.ipam = new IpamDriver({
      history,
      removeDeadEndpoints: (overlay, addresses) => this.#removeDeadEndpoints(overlay, addresses),
      leaseLocation: {
        files,
        dataDir,
        bootId,
        findLost: (overlay, family, held) => findLostLeases(kernel, this.store, overlay, family, held),
      },
      awaitRecovery: (overlay) => this.lost.awaitRecovery(overlay),
      clock,
      isInUse: (overlay, ip) => this.#isAddressInUse(overlay, ip),
      onRelease: (overlay, ip) => this.#handleAddressRelease(overlay, ip),
    });
    this.network = new NetworkDriver({
      kernel,
      files,
      clock,
      store: this.store,
      overlays,
      leases: this.ipam,
      lost: this.lost,
      history,
      keys: new ContainerKeys(history, this.store, this.sandboxes),
      sandboxes: this.sandboxes,
      gateways: this.gateways,
      hostnames: this.hostnames,
      reportedPorts: dependencies.reportedPorts ?? (() => "projects"),
      needsClsact: dependencies.needsClsact ?? (() => false),
      bridgeDefaults,
      awaitGatewayNetwork,
      checkStaticAddress: async (overlay, ip) => dependencies.checkStaticAddress?.(overlay, ip),
      async createOverlay(request) {
        await createClusterNetwork?.(request);
        return overlays();
      },
      listeners,
      portHolder,
    });
    this.#methods = buildMethodTable(this.network, this.ipam);
  }

  /** Handles one call from Docker. Never rejects. */
  answer(method: string, text: string): Promise<PluginResponse> {
    return dispatchCall(this.#methods, this.overlays, method, text);
  }

  /** Also removes a dead container's endpoints on other networks, because any of them may hold its host ports. */
  #removeDeadEndpoints(overlay: string, addresses: readonly string[] | undefined): void {
    const selected = addresses && new Set(addresses);
    for (const endpoint of this.store.overlayEndpoints(overlay)) {
      const isSelected = endpoint.addresses.some((address) => selected?.has(address.replace(/\/.*/, "")) ?? true);
      if (!isSelected || !this.sandboxes.isDead(endpoint)) continue;
      const siblings = this.sandboxes.listSiblings(endpoint).filter((sibling) => this.sandboxes.isDead(sibling));
      for (const dead of [endpoint, ...siblings]) this.network.destroyEndpoint(dead);
    }
  }

  #isAddressInUse(overlay: string, ip: Ip): boolean {
    return this.store
      .networks()
      .filter((network) => network.overlay === overlay)
      .some(
        ({ id, pools }) =>
          pools.some(({ aux }) => aux.some((address) => equalIp(parseIp(address), ip))) ||
          this.store.endpoints(id).some((endpoint) => hasAddress(endpoint.addresses, ip)),
      );
  }

  /** Removes the endpoint that held a released address. After a crash, Docker notifies only the IPAM driver. */
  #handleAddressRelease(overlay: string, ip: Ip): void {
    for (const network of this.store.networks()) {
      if (network.overlay !== overlay) continue;
      const staleEndpoint = this.store.endpoints(network.id).find(({ addresses }) => hasAddress(addresses, ip));
      if (staleEndpoint !== undefined) this.network.destroyEndpoint(staleEndpoint);
    }
  }
}

function hasAddress(addresses: readonly string[], ip: Ip): boolean {
  return addresses.some((address) => equalIp(parsePrefix(address).ip, ip));
}
