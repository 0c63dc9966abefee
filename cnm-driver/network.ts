import {
  ensureBridgeOptions,
  findMissingTable,
  GUARD_POLL_MS,
  GUARD_WAIT_MS,
  missingTableError,
} from "../firewall/guard.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { equalIp, type Ip, type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError, tryOr } from "../lib/error.ts";
import type { ConfigObject } from "../lib/formats/go-json.ts";
import { sleep } from "../lib/scheduling/poll.ts";
import type { Services } from "../lib/services.ts";
import type { AddressHistory } from "./address-history.ts";
import {
  type ClusterNetworkRequest,
  checkBinding,
  checkInternal,
  hasCurrentPools,
  readBinding,
  toBoundPools,
  toFlatField,
} from "./binding.ts";
import { ensureBridge, removeBridge, removeGateways } from "./bridge.ts";
import { type BridgeDefaults, bindPorts, findHostBinding } from "./bridge-defaults.ts";
import type { ContainerKeys } from "./container-keys.ts";
import {
  addEndpointFirewall,
  buildFirewallSpec,
  clearEndpointAddresses,
  closePorts,
  listEndpointIps,
  releaseEndpoint,
} from "./endpoint-firewall.ts";
import { containerVethName, ensurePair, hasPair, removePair } from "./endpoint-link.ts";
import { buildRoutingFields, listInterfaceAddresses } from "./endpoint-routes.ts";
import type { PortBinding, ReportedPorts } from "./gateway/network.ts";
import type { GatewayTakeover } from "./gateway/takeover.ts";
import { chooseHostPorts, describeDockerPorts, type HostPortContext } from "./host-port-choice.ts";
import type { IpamDriver } from "./ipam.ts";
import { needsFallbackGateway } from "./ipv6-only.ts";
import type { LostEndpoints } from "./lost-endpoints.ts";
import { isInternal, readNetworkOptions } from "./network-options.ts";
import {
  buildEndpointRecord,
  buildNetworkRecord,
  checkClosedBridge,
  checkEndpointConflict,
  checkNetworkConflict,
} from "./network-record.ts";
import { type DockerOverlay, resolveOverlay } from "./overlay.ts";
import type { OwnHostnames } from "./own-hostname.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";
import {
  type CreateEndpointRequest,
  type EndpointRequest,
  hasExposedPorts,
  type PortRequest,
  readContainerIdentity,
  readCreateEndpoint,
  readCreateNetwork,
  readEndpointRequest,
  readNetworkId,
  readPortRequests,
  readSandbox,
} from "./request.ts";
import type { Sandboxes } from "./sandbox.ts";
import type { DockerStore } from "./store.ts";

export interface NetworkDependencies extends HostPortContext, Pick<Services, "files" | "clock"> {
  readonly store: DockerStore;
  readonly overlays: () => readonly DockerOverlay[];
  /** Manages the leases of networks that do not use the dcos IPAM driver. */
  readonly leases: Pick<IpamDriver, "assign" | "hold" | "drop" | "release" | "removeEmptyStores">;
  readonly lost: Pick<LostEndpoints, "awaitNetwork" | "awaitRecovery">;
  readonly history: AddressHistory;
  readonly keys: ContainerKeys;
  readonly sandboxes: Sandboxes;
  readonly gateways: GatewayTakeover;
  readonly hostnames: OwnHostnames;
  readonly reportedPorts: () => ReportedPorts;
  /** Returns true if the flow cache needs a clsact qdisc on an overlay's ports. */
  readonly needsClsact: () => boolean;
  /** Must not call Docker's API. */
  readonly bridgeDefaults: () => BridgeDefaults;
  /**
   * Resolves to true once Docker's gateway network exists, or to false if the host cannot have one now. `binding` is
   * set if the container has ports without an address.
   */
  readonly awaitGatewayNetwork: (network: NetworkRecord, binding?: PortBinding) => Promise<boolean>;
  /** Creates a cluster network and returns the node's overlays once they include it. */
  readonly createOverlay: (request: ClusterNetworkRequest) => Promise<readonly DockerOverlay[]>;
  /** Rejects if a container cannot have a static address, for example because it is in use on another node. */
  readonly checkStaticAddress: (overlay: string, ip: Ip) => Promise<void>;
}

/**
 * Implements Docker's network driver protocol. All methods are idempotent, including across restarts: repeated creation
 * returns the same response, and removing a missing object succeeds. Records are written before kernel objects are
 * created, so a crash leaves no untracked resources.
 */
export class NetworkDriver {
  readonly #dependencies: NetworkDependencies;
  /** The requests that are waiting for their cluster network to be created. */
  readonly #pending = new Set<ClusterNetworkRequest>();
  /** The IDs of the networks whose record is being written, and whose bridge does not exist yet. */
  readonly #saving = new Set<string>();

  constructor(dependencies: NetworkDependencies) {
    this.#dependencies = dependencies;
  }

  /** Returns the overlays for which a user's CreateNetwork call is in progress. */
  pendingOverlays(): string[] {
    return [...this.#pending].map(({ name }) => name);
  }

  isSaving(network: string): boolean {
    return this.#saving.has(network);
  }

  /** Handles CreateNetwork. If the option `network` names a missing cluster network, creates that network first. */
  async createNetwork(body: ConfigObject, overlays: readonly DockerOverlay[]): Promise<object> {
    const { options, pools } = readCreateNetwork(body);
    const parsed = readNetworkOptions(options);
    const { network, project } = parsed;
    const name = readBinding(parsed, pools, overlays);
    if (name === undefined || network === undefined || overlays.some((overlay) => overlay.name === name)) {
      return this.recordNetwork(body, overlays, true);
    }
    const request = {
      name,
      internal: isInternal(options),
      ...(project !== undefined && { project }),
      ...(pools.some(({ pool }) => pool.ip.family === 6) && { ipv6: true }),
    };
    this.#pending.add(request);
    try {
      return await this.recordNetwork(body, await this.#dependencies.createOverlay(request));
    } finally {
      this.#pending.delete(request);
    }
  }

  /** Saves the record of a network on an existing overlay and creates its bridge. Unless `isNew`, Docker has it. */
  async recordNetwork(body: ConfigObject, overlays: readonly DockerOverlay[], isNew = false): Promise<object> {
    const { store, kernel, clock } = this.#dependencies;
    const request = readCreateNetwork(body);
    const record = buildNetworkRecord(request, overlays, clock.now(), this.#dependencies.reportedPorts());
    const existing = store.network(record.id);
    checkNetworkConflict(store.networks(), record);
    const overlay = resolveOverlay(overlays, record);
    if (isNew) checkInternal(record, overlay);
    this.#saving.add(record.id);
    try {
      await store.putNetwork(existing ?? record);
      ensureBridge(kernel, buildBridgeSpec(record, overlay.mtu));
    } catch (error) {
      if (existing === undefined) store.removeNetwork(record.id);
      throw error;
    } finally {
      this.#saving.delete(record.id);
    }
    // The cluster reserves a flat network's auxiliary addresses, and their leases would be counted as containers.
    const reserved = record.isFlat === true ? record.pools.flatMap(({ aux }) => aux) : [];
    for (const address of reserved) this.#dependencies.leases.release(record.overlay, parseIp(address));
    return {};
  }

  /**
   * Updates the unused bound networks of an overlay that was deleted or has new subnets. Docker does not know their
   * subnets, so they remain usable. The old bridge is removed, because another overlay may receive its subnet.
   */
  async rebind(name: string, overlays: readonly DockerOverlay[]): Promise<void> {
    const { store, kernel } = this.#dependencies;
    const overlay = overlays.find((each) => each.name === name);
    const networks = store.networks().filter((network) => network.overlay === name);
    const outdated = networks.filter((network) => network.isBound === true && !hasCurrentPools(network, overlay));
    if (outdated.length === 0 || store.overlayEndpoints(name).length > 0) return;
    for (const network of outdated) removeBridge(kernel, buildBridgeSpec(network, 0));
    if (overlay === undefined) return;
    await Promise.all(
      outdated.map(({ isFlat: _, ...network }) =>
        store.putNetwork({ ...network, ...toFlatField(overlay), pools: toBoundPools(overlay) }),
      ),
    );
  }

  deleteNetwork(body: ConfigObject): object {
    const { store, kernel, history, leases } = this.#dependencies;
    const id = readNetworkId(body);
    for (const endpoint of store.endpoints(id)) this.destroyEndpoint(endpoint);
    const record = store.network(id);
    if (record === undefined) return {};
    const sharing = store.networks().filter((other) => other.id !== id && other.bridge === record.bridge);
    if (sharing.length > 0) {
      const kept = sharing.flatMap((other) => buildBridgeSpec(other, 0).gateways);
      removeGateways(kernel, buildBridgeSpec(record, 0), kept);
    } else {
      removeBridge(kernel, buildBridgeSpec(record, 0));
      history.remove(record.overlay);
      leases.removeEmptyStores(record.overlay);
    }
    // Remove the record last, so that a retry after a crash can finish the cleanup.
    store.removeNetwork(id);
    return {};
  }

  async createEndpoint(body: ConfigObject, overlays: readonly DockerOverlay[]): Promise<object> {
    const { store, kernel, files, lost } = this.#dependencies;
    const request = readCreateEndpoint(body);
    await lost.awaitNetwork(request.network);
    const { overlay: name, isBound, isLocal } = this.#requireNetwork(request);
    // Only Docker allocates addresses on a host-local network.
    if (isLocal !== true) await lost.awaitRecovery(name);
    if (isBound === true) await this.rebind(name, overlays);
    const reserved = overlays.find((each) => each.name === name)?.pools[0]?.flat?.staticAddresses;
    const requested = reserved?.find((each) => request.addresses.some(({ ip }) => equalIp(ip, each)));
    if (requested !== undefined) await this.#dependencies.checkStaticAddress(name, requested);
    const network = this.#requireNetwork(request);
    const overlay = resolveOverlay(overlays, network);
    const existing = store.endpoint(request.endpoint);
    const record = existing ?? this.#buildEndpoint(body, request, network, overlay);
    checkEndpointConflict(record, request);
    const mtu = network.mtu ?? overlay.mtu;
    try {
      // Record the lease before the endpoint. Otherwise the endpoint record would make an abandoned lease for the same
      // address appear to be in use.
      this.#recordLeases(network, record);
      if (existing === undefined) clearEndpointAddresses(kernel, files, network.overlay, record);
      store.putEndpoint(record);
      this.#connect(record, network, mtu);
    } catch (error) {
      if (existing === undefined) this.destroyEndpoint(record);
      throw error;
    }
    // Return only fields that Docker left unset. Docker rejects a response that repeats a field of the request, even
    // with the same value.
    const assigned = isBound === true ? listInterfaceAddresses(network, record, overlay) : [];
    const fields = {
      ...Object.fromEntries(assigned.map((address) => [address.includes(":") ? "AddressIPv6" : "Address", address])),
      ...(request.mac === undefined && { MacAddress: record.mac }),
    };
    return Object.keys(fields).length === 0 ? {} : { Interface: fields };
  }

  deleteEndpoint(body: ConfigObject): object {
    const { store, kernel } = this.#dependencies;
    const { endpoint } = readEndpointRequest(body);
    const existing = store.endpoint(endpoint);
    if (existing === undefined) removePair(kernel, endpoint);
    else this.destroyEndpoint(existing);
    return {};
  }

  /**
   * Docker does not display this data, which is available by querying the plugin socket directly. Docker 28 makes the
   * call after it has attached a network, and before it starts the container's process.
   */
  endpointInfo(body: ConfigObject): object {
    const { store, gateways, hostnames } = this.#dependencies;
    const endpoint = store.endpoint(readEndpointRequest(body).endpoint);
    if (endpoint === undefined) return { Value: {} };
    hostnames.correct(endpoint.id);
    gateways.advance(endpoint.sandbox, true);
    const ports = endpoint.ports.map(
      ({ hostIp, hostPort, containerPort, protocol }) =>
        `${hostIp === undefined ? "" : `${hostIp} `}${hostPort}->${containerPort}/${protocol}`,
    );
    const overlay = store.network(endpoint.network)?.overlay ?? "";
    return { Value: { "dcos.overlay": overlay, "dcos.addresses": endpoint.addresses, "dcos.host_ports": ports } };
  }

  async join(body: ConfigObject): Promise<object> {
    const { store, kernel, files, clock, sandboxes, gateways, hostnames, awaitGatewayNetwork } = this.#dependencies;
    const request = readEndpointRequest(body);
    const readOverlay = (): DockerOverlay =>
      resolveOverlay(this.#dependencies.overlays(), this.#requireNetwork(request));
    if (readOverlay().guard !== undefined) await awaitGuard(kernel, clock, readOverlay);
    const sandbox = readSandbox(body);
    const binding = this.#findBinding(this.#requireNetwork(request), readPortRequests(body));
    const gateway =
      sandbox !== undefined &&
      hasExposedPorts(body) &&
      gateways.admits(this.#requireNetwork(request), { ...this.#requireEndpoint(request), sandbox }) &&
      (await awaitGatewayNetwork(this.#requireNetwork(request), binding)) &&
      describeDockerPorts(this.#dependencies, readPortRequests(body), binding?.address);
    const network = this.#requireNetwork(request);
    const endpoint = this.#requireEndpoint(request);
    const overlay = readOverlay();
    const joining = {
      ...(gateway && { gateway }),
      ...endpoint,
      joined: true,
      ...(sandbox !== undefined && { sandbox }),
    };
    for (const sibling of sandboxes.listSiblings(joining)) {
      // A container has one endpoint per network, so the driver has missed the removal of this one.
      if (sibling.network === network.id) this.destroyEndpoint(sibling);
    }
    const routes = sandboxes.planRoutes(network, joining);
    const ports = this.#chooseFallbackPorts(network, joining, body);
    const joined = { ...joining, ports, routes: routes.map(({ destination }) => destination) };
    if (!hasPair(kernel, endpoint.id)) this.#connect(joined, network, network.mtu ?? overlay.mtu);
    store.putEndpoint(joined);
    addEndpointFirewall(kernel, files, buildFirewallSpec(network, joined, overlay));
    gateways.update(sandbox, "joined");
    this.#dependencies.keys.joined(network, joined);
    if (overlay.guard !== undefined) ensureBridgeOptions(kernel, overlay.guard, network.bridge);
    await sandboxes.joined(network, joined);
    hostnames.joined(network, joined);
    return {
      InterfaceName: { SrcName: containerVethName(endpoint.id), DstPrefix: network.ifacePrefix ?? "eth" },
      ...buildRoutingFields(network, joined, routes),
    };
  }

  leave(body: ConfigObject): object {
    const { store, kernel, files } = this.#dependencies;
    const { network, endpoint } = readEndpointRequest(body);
    const overlay = store.network(network)?.overlay;
    const existing = store.endpoint(endpoint);
    // The link and the leases stay until Docker deletes the endpoint.
    const listAddresses = (): Ip[] => (existing === undefined ? [] : listEndpointIps(existing));
    if (overlay !== undefined) releaseEndpoint(kernel, files, overlay, endpoint, { usesFirewall: true, listAddresses });
    if (existing === undefined) return {};
    const { sandbox: _sandbox, routes: _routes, gateway: _gateway, hostsEntries: _entries, ...rest } = existing;
    store.putEndpoint({ ...rest, joined: false, ports: [] });
    this.#handleLeft(existing);
    return {};
  }

  program(body: ConfigObject, overlays: readonly DockerOverlay[]): object {
    const { store, kernel, files, sandboxes } = this.#dependencies;
    const request = readEndpointRequest(body);
    const portRequests = readPortRequests(body);
    const network = this.#requireNetwork(request);
    const endpoint = this.#requireEndpoint(request);
    if (network.internal || portRequests.length + endpoint.ports.length === 0) return {};
    if (hasIpv6(endpoint)) for (const sibling of sandboxes.listSiblings(endpoint)) this.#closeFallbackPorts(sibling);
    closePorts(kernel, files, network.overlay, endpoint.id);
    const ports = chooseHostPorts(this.#dependencies, portRequests, this.#findBinding(network, portRequests)?.address);
    const programmed = { ...endpoint, ports };
    addEndpointFirewall(kernel, files, {
      network,
      endpoint: programmed,
      overlayRanges: masqueradeExclusions(overlays, network),
    });
    store.putEndpoint(programmed);
    return {};
  }

  revoke(body: ConfigObject): object {
    const { store, kernel, files } = this.#dependencies;
    const { network, endpoint } = readEndpointRequest(body);
    const overlay = store.network(network)?.overlay;
    const existing = store.endpoint(endpoint);
    if (existing?.ports.length === 0) return {};
    if (overlay !== undefined) closePorts(kernel, files, overlay, endpoint);
    if (existing !== undefined) store.putEndpoint({ ...existing, ports: [] });
    return {};
  }

  /** Removes an endpoint and all its resources. */
  destroyEndpoint(endpoint: EndpointRecord): void {
    const { store, kernel, files } = this.#dependencies;
    const network = store.network(endpoint.network);
    // Docker may have reallocated the addresses, so only those in the endpoint's own firewall entries lose their flows.
    releaseEndpoint(kernel, files, network?.overlay ?? "", endpoint.id, {
      detach: [() => removePair(kernel, endpoint.id)],
      // Docker's Leave call has already removed the firewall entries of an endpoint that is not joined.
      usesFirewall: network !== undefined && endpoint.joined,
      releaseLeases: () => this.#releaseLeases(network, endpoint),
    });
    store.removeEndpoint(endpoint.id);
    if (endpoint.joined) this.#handleLeft(endpoint);
  }

  /** Returns the host ports of a joining endpoint, which has some only if Docker will not call `program` for it. */
  #chooseFallbackPorts(network: NetworkRecord, endpoint: EndpointRecord, body: ConfigObject): EndpointRecord["ports"] {
    const { sandboxes } = this.#dependencies;
    const { sandbox, gateway, ports } = endpoint;
    if (!needsFallbackGateway(network) || sandbox === undefined || gateway || ports.length > 0) return ports;
    const requests = readPortRequests(body);
    if (requests.length === 0 || sandboxes.exists(sandbox)) return ports;
    const isPublished = sandboxes.listSiblings(endpoint).some((other) => other.ports.length > 0 && hasIpv6(other));
    return isPublished
      ? ports
      : chooseHostPorts(this.#dependencies, requests, this.#findBinding(network, requests)?.address);
  }

  /** Returns undefined if all ports name their address. */
  #findBinding(network: NetworkRecord, requests: readonly Pick<PortRequest, "hostIp">[]): PortBinding | undefined {
    if (requests.every(({ hostIp }) => hostIp !== undefined)) return undefined;
    return { address: findHostBinding(network, this.#dependencies.bridgeDefaults) };
  }

  /** Moves a running container's ports to a default address that the engine has got since they were published. */
  rebindPorts(network: NetworkRecord, endpoint: EndpointRecord): EndpointRecord {
    const { store, kernel, files, bridgeDefaults } = this.#dependencies;
    const { ports, gateway } = endpoint;
    const isUnbound = [...ports, ...(gateway?.ports ?? [])].some(({ hostIp }) => hostIp === undefined);
    const binding = isUnbound ? findHostBinding(network, bridgeDefaults) : undefined;
    if (binding === undefined) return endpoint;
    const rebound = {
      ...endpoint,
      ports: bindPorts(ports, binding),
      ...(gateway && { gateway: { ...gateway, ports: bindPorts(gateway.ports, binding) } }),
    };
    closePorts(kernel, files, network.overlay, endpoint.id);
    store.putEndpoint(rebound);
    return rebound;
  }

  /** Releases an IPv6-only endpoint's host ports, because Docker has chosen another IPv6 gateway for the container. */
  #closeFallbackPorts(endpoint: EndpointRecord): void {
    const { store, kernel, files } = this.#dependencies;
    const network = store.network(endpoint.network);
    if (network === undefined || !needsFallbackGateway(network) || endpoint.gateway) return;
    if (endpoint.ports.length === 0) return;
    closePorts(kernel, files, network.overlay, endpoint.id);
    store.putEndpoint({ ...endpoint, ports: [] });
  }

  #handleLeft(endpoint: EndpointRecord): void {
    const { sandboxes, gateways, hostnames } = this.#dependencies;
    hostnames.left(endpoint);
    sandboxes.left(endpoint);
    // A removal must succeed. The repair loop reports host ports that cannot move to another endpoint.
    tryOr(() => gateways.update(endpoint.sandbox, "left"), undefined);
  }

  /** Builds the record of a new endpoint. On a bound network, also allocates the endpoint's addresses. */
  #buildEndpoint(
    body: ConfigObject,
    request: CreateEndpointRequest,
    network: NetworkRecord,
    overlay: DockerOverlay,
  ): EndpointRecord {
    const { clock, leases, keys } = this.#dependencies;
    // The overlay may have been closed since the Docker network was created.
    checkClosedBridge(overlay, network.bridge);
    if (network.isBound !== true) return buildEndpointRecord(request, network, clock.now());
    checkBinding(overlay, network.internal);
    if (!hasCurrentPools(network, overlay)) {
      throw new NetError("conflict", {
        tried: `start a container on cluster network ${overlay.name}`,
        reason: `the network's subnet has changed, and containers on this host still use ${network.pools[0]?.pool}`,
        remedy: "stop all of the network's containers on this host, and start them again",
      });
    }
    const addresses = leases.assign(overlay, request.endpoint, keys.choose(network, readContainerIdentity(body)));
    return buildEndpointRecord({ ...request, addresses }, network, clock.now());
  }

  /**
   * Records leases from another IPAM driver. That driver never allocates an address twice, so any other endpoint with
   * the same address is left over from a Docker crash and is removed.
   */
  #recordLeases(network: NetworkRecord, { id, addresses }: EndpointRecord): void {
    if (!network.foreignIpam || network.isBound === true) return;
    const staleEndpoints = this.#dependencies.store
      .endpoints(network.id)
      .filter((endpoint) => endpoint.id !== id && endpoint.addresses.some((address) => addresses.includes(address)));
    for (const endpoint of staleEndpoints) this.destroyEndpoint(endpoint);
    // Only Docker allocates addresses on a host-local network, so no lease is needed.
    if (network.isLocal === true) return;
    for (const address of addresses) this.#dependencies.leases.hold(network.overlay, parsePrefix(address).ip, id);
  }

  /**
   * Releases the leases that the network driver recorded. Leases from the dcos IPAM driver are skipped,
   * because Docker releases them itself and their addresses may already be reallocated.
   */
  #releaseLeases(network: NetworkRecord | undefined, { id, addresses }: EndpointRecord): void {
    if (network?.foreignIpam !== true || network.isLocal === true) return;
    for (const address of addresses) this.#dependencies.leases.drop(network.overlay, parsePrefix(address).ip, id);
  }

  #connect(endpoint: EndpointRecord, network: NetworkRecord, mtu: number): void {
    const { kernel } = this.#dependencies;
    const { bridge, isolated } = network;
    // If the bridge is up, leave its addresses and sysctls to the repair loop, because every query here waits for the
    // kernel's global network configuration (RTNL) lock.
    if (kernel.link(bridge)?.up !== true) ensureBridge(kernel, buildBridgeSpec(network, mtu));
    const clsact = network.isLocal !== true && this.#dependencies.needsClsact();
    ensurePair(kernel, { endpoint: endpoint.id, bridge, mac: endpoint.mac, mtu, isolated, clsact });
  }

  #requireNetwork({ network }: EndpointRequest): NetworkRecord {
    const record = this.#dependencies.store.network(network);
    if (record !== undefined) return record;
    throw new NetError("not-found", {
      tried: `use network ${network.slice(0, 12)}`,
      reason: "this driver has no record of the network",
      remedy: "remove and recreate the network; the agent does this automatically for networks that it created",
    });
  }

  #requireEndpoint({ endpoint }: EndpointRequest): EndpointRecord {
    const record = this.#dependencies.store.endpoint(endpoint);
    if (record !== undefined) return record;
    throw new NetError("not-found", {
      tried: `use endpoint ${endpoint.slice(0, 12)}`,
      reason: "this driver has no record of the endpoint",
      remedy: "start the container again",
    });
  }
}

/** Returns the desired bridge state. `overlayMtu` applies unless the network sets its own MTU. */
export function buildBridgeSpec(network: NetworkRecord, overlayMtu: number): Parameters<typeof ensureBridge>[1] {
  return {
    name: network.bridge,
    overlay: network.overlay,
    mtu: network.mtu ?? overlayMtu,
    proxyArp: network.isFlat === true || network.isOneSubnet === true,
    gateways: network.pools.map(({ pool, gateway }) => ({ ip: parseIp(gateway), length: parsePrefix(pool).length })),
  };
}

function hasIpv6({ addresses }: EndpointRecord): boolean {
  return addresses.some((address) => address.includes(":"));
}

/** Returns all overlay ranges, or an empty list if the network's overlay no longer exists on this node. */
function masqueradeExclusions(overlays: readonly DockerOverlay[], network: NetworkRecord): readonly Prefix[] {
  if (network.isLocal === true) return resolveOverlay(overlays, network).overlayRanges;
  return overlays.find(({ name }) => name === network.overlay)?.overlayRanges ?? [];
}

/** Resolves once the agent's rules cover the overlay. Rejects with `unavailable` after a limited time. */
async function awaitGuard(kernel: Kernel, clock: Clock, readOverlay: () => DockerOverlay): Promise<void> {
  const deadline = clock.monotonic() + GUARD_WAIT_MS;
  for (;;) {
    // The guard can end during the wait, for example with the last policy.
    const { name, bridge, guard } = readOverlay();
    const table = guard && findMissingTable(kernel, guard, bridge);
    if (table === undefined) return;
    if (clock.monotonic() >= deadline) throw missingTableError(name, table);
    await sleep(clock, GUARD_POLL_MS);
  }
}
