import type { ConfigObject } from "../cni/config.ts";
import { contains, formatIp, formatPrefix, type Ip, type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { ensureBridge, removeBridge } from "./bridge.ts";
import { addEndpointFirewall, closePorts, removeEndpointFirewall } from "./endpoint-firewall.ts";
import { containerVethName, ensurePair, hasPair, removePair } from "./endpoint-link.ts";
import { chooseHostPorts, type HostPortContext } from "./host-port-choice.ts";
import type { IpamDriver } from "./ipam.ts";
import {
  buildEndpointRecord,
  buildNetworkRecord,
  checkEndpointConflict,
  checkNetworkConflict,
} from "./network-record.ts";
import { type DockerOverlay, resolveOverlay } from "./overlay.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";
import {
  type EndpointRequest,
  readCreateEndpoint,
  readCreateNetwork,
  readEndpointRequest,
  readNetworkId,
  readPortRequests,
} from "./request.ts";
import type { DockerStore } from "./store.ts";

export interface NetworkDependencies extends HostPortContext {
  readonly files: Files;
  readonly clock: Clock;
  readonly store: DockerStore;
  /** Records leases for networks that use another IPAM driver. */
  readonly leases: Pick<IpamDriver, "hold" | "drop">;
}

/**
 * Implements Docker's network driver protocol. All methods are idempotent, including across restarts: repeated creation
 * returns the same response, and removing a missing object succeeds. Records are written before kernel objects are
 * created, so a crash leaves no untracked resources.
 */
export class NetworkDriver {
  readonly #dependencies: NetworkDependencies;

  constructor(dependencies: NetworkDependencies) {
    this.#dependencies = dependencies;
  }

  async createNetwork(body: ConfigObject, overlays: readonly DockerOverlay[]): Promise<object> {
    const { store, kernel, clock } = this.#dependencies;
    const request = readCreateNetwork(body);
    const record = buildNetworkRecord(request, overlays, clock.now());
    const existing = store.network(record.id);
    checkNetworkConflict(store.networks(), record);
    const overlay = resolveOverlay(overlays, record);
    try {
      await store.putNetwork(existing ?? record);
      ensureBridge(kernel, buildBridgeSpec(record, overlay.mtu));
    } catch (error) {
      if (existing === undefined) store.removeNetwork(record.id);
      throw error;
    }
    return {};
  }

  deleteNetwork(body: ConfigObject): object {
    const { store, kernel } = this.#dependencies;
    const id = readNetworkId(body);
    for (const endpoint of store.endpoints(id)) this.destroyEndpoint(endpoint);
    const record = store.network(id);
    if (record === undefined) return {};
    const isShared = store.networks().some((other) => other.id !== id && other.bridge === record.bridge);
    if (!isShared) removeBridge(kernel, buildBridgeSpec(record, 0));
    // Remove the record last, so that a retry after a crash can finish the cleanup.
    store.removeNetwork(id);
    return {};
  }

  createEndpoint(body: ConfigObject, overlays: readonly DockerOverlay[]): object {
    const { store, clock } = this.#dependencies;
    const request = readCreateEndpoint(body);
    const network = this.#requireNetwork(request);
    const existing = store.endpoint(request.endpoint);
    const record = existing ?? buildEndpointRecord(request, network, clock.now());
    checkEndpointConflict(record, request);
    const mtu = network.mtu ?? resolveOverlay(overlays, network).mtu;
    try {
      // Record the lease before the endpoint. Otherwise the endpoint record would make an abandoned lease for the same
      // address appear to be in use.
      this.#recordLeases(network, record);
      store.putEndpoint(record);
      this.#connect(record, network, mtu);
    } catch (error) {
      if (existing === undefined) this.destroyEndpoint(record);
      throw error;
    }
    // Return only fields that Docker left unset. Docker rejects a response that repeats a field of the request, even
    // with the same value.
    return request.mac === undefined ? { Interface: { MacAddress: record.mac } } : {};
  }

  deleteEndpoint(body: ConfigObject): object {
    const { store, kernel } = this.#dependencies;
    const { endpoint } = readEndpointRequest(body);
    const existing = store.endpoint(endpoint);
    if (existing === undefined) removePair(kernel, endpoint);
    else this.destroyEndpoint(existing);
    return {};
  }

  /** Docker does not display this data. It is available by querying the plugin socket directly. */
  endpointInfo(body: ConfigObject): object {
    const { store } = this.#dependencies;
    const endpoint = store.endpoint(readEndpointRequest(body).endpoint);
    if (endpoint === undefined) return { Value: {} };
    const ports = endpoint.ports.map(
      ({ hostIp, hostPort, containerPort, protocol }) =>
        `${hostIp === undefined ? "" : `${hostIp} `}${hostPort}->${containerPort}/${protocol}`,
    );
    const overlay = store.network(endpoint.network)?.overlay ?? "";
    return { Value: { "dcos.overlay": overlay, "dcos.addresses": endpoint.addresses, "dcos.host_ports": ports } };
  }

  join(body: ConfigObject, overlays: readonly DockerOverlay[]): object {
    const { store, kernel, files } = this.#dependencies;
    const request = readEndpointRequest(body);
    const network = this.#requireNetwork(request);
    const endpoint = this.#requireEndpoint(request);
    const overlay = resolveOverlay(overlays, network);
    const joined = { ...endpoint, joined: true };
    if (!hasPair(kernel, endpoint.id)) this.#connect(joined, network, network.mtu ?? overlay.mtu);
    store.putEndpoint(joined);
    addEndpointFirewall(kernel, files, { network, endpoint: joined, overlayRanges: overlay.overlayRanges });
    return {
      InterfaceName: { SrcName: containerVethName(endpoint.id), DstPrefix: network.ifacePrefix ?? "eth" },
      ...(network.internal
        ? { StaticRoutes: buildOverlayRoutes(network, endpoint, overlay) }
        : buildGatewayFields(network, endpoint)),
      // Prevent Docker from attaching the container to its own gateway bridge.
      DisableGatewayService: true,
    };
  }

  leave(body: ConfigObject): object {
    const { store, kernel, files } = this.#dependencies;
    const { network, endpoint } = readEndpointRequest(body);
    const overlay = store.network(network)?.overlay;
    if (overlay !== undefined) removeEndpointFirewall(kernel, files, overlay, endpoint);
    const existing = store.endpoint(endpoint);
    if (existing !== undefined) store.putEndpoint({ ...existing, joined: false, ports: [] });
    return {};
  }

  program(body: ConfigObject, overlays: readonly DockerOverlay[]): object {
    const { store, kernel, files } = this.#dependencies;
    const request = readEndpointRequest(body);
    const portRequests = readPortRequests(body);
    const network = this.#requireNetwork(request);
    const endpoint = this.#requireEndpoint(request);
    if (network.internal || portRequests.length + endpoint.ports.length === 0) return {};
    closePorts(kernel, files, network.overlay, endpoint.id);
    const ports = chooseHostPorts(this.#dependencies, portRequests, network.hostBinding);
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
    removePair(kernel, endpoint.id);
    const overlay = store.network(endpoint.network)?.overlay;
    // Docker's Leave call has already removed the firewall entries of an endpoint that is not joined.
    if (overlay !== undefined && endpoint.joined) removeEndpointFirewall(kernel, files, overlay, endpoint.id);
    this.#releaseLeases(store.network(endpoint.network), endpoint);
    store.removeEndpoint(endpoint.id);
  }

  /**
   * Records leases from another IPAM driver. That driver never allocates an address twice, so any other endpoint with
   * the same address is left over from a Docker crash and is removed.
   */
  #recordLeases(network: NetworkRecord, { id, addresses }: EndpointRecord): void {
    if (!network.foreignIpam) return;
    const staleEndpoints = this.#dependencies.store
      .endpoints(network.id)
      .filter((endpoint) => endpoint.id !== id && endpoint.addresses.some((address) => addresses.includes(address)));
    for (const endpoint of staleEndpoints) this.destroyEndpoint(endpoint);
    // Only Docker allocates addresses on a host-local network, so no lease is needed.
    if (network.isLocal === true) return;
    for (const address of addresses) this.#dependencies.leases.hold(network.overlay, parsePrefix(address).ip, id);
  }

  /**
   * Releases the leases that were recorded for another IPAM driver. Leases from the dcos IPAM driver are skipped,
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
    ensurePair(kernel, { endpoint: endpoint.id, bridge, mac: endpoint.mac, mtu, isolated });
  }

  #requireNetwork({ network }: EndpointRequest): NetworkRecord {
    const record = this.#dependencies.store.network(network);
    if (record !== undefined) return record;
    throw new NetError("not-found", {
      tried: `use network ${network.slice(0, 12)}`,
      said: "this driver has no record of the network",
      remedy: "remove and recreate the network; the agent does this automatically for networks that it created",
    });
  }

  #requireEndpoint({ endpoint }: EndpointRequest): EndpointRecord {
    const record = this.#dependencies.store.endpoint(endpoint);
    if (record !== undefined) return record;
    throw new NetError("not-found", {
      tried: `use endpoint ${endpoint.slice(0, 12)}`,
      said: "this driver has no record of the endpoint",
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
    gateways: network.pools.map(({ pool, gateway }) => ({ ip: parseIp(gateway), length: parsePrefix(pool).length })),
  };
}

/** Returns all overlay ranges, or an empty list if the network's overlay no longer exists on this node. */
function masqueradeExclusions(overlays: readonly DockerOverlay[], network: NetworkRecord): readonly Prefix[] {
  if (network.isLocal === true) return resolveOverlay(overlays, network).overlayRanges;
  return overlays.find(({ name }) => name === network.overlay)?.overlayRanges ?? [];
}

function buildGatewayFields({ pools }: NetworkRecord, { addresses }: EndpointRecord): object {
  const findGateway = (family: 4 | 6): Ip | undefined =>
    findEndpointPools(pools, addresses)
      .map(({ gateway }) => parseIp(gateway))
      .find((ip) => ip.family === family);
  const v4 = findGateway(4);
  const v6 = findGateway(6);
  return {
    ...(v4 === undefined ? {} : { Gateway: formatIp(v4) }),
    ...(v6 === undefined ? {} : { GatewayIPv6: formatIp(v6) }),
  };
}

/** Docker's route type for a next hop. The hop must be in the container's subnet, as the bridge address is. */
const NEXT_HOP = 0;

/** Returns routes to the rest of the overlay for an internal network, which has no default route. */
function buildOverlayRoutes(network: NetworkRecord, { addresses }: EndpointRecord, { pools }: DockerOverlay): object[] {
  if (network.isLocal === true) return [];
  const served = new Set(findEndpointPools(network.pools, addresses).map(({ pool }) => pool));
  return pools
    .filter(({ pool }) => served.has(formatPrefix(pool)))
    .map(({ range, gateway }) => ({
      Destination: formatPrefix(range),
      RouteType: NEXT_HOP,
      NextHop: formatIp(gateway),
    }));
}

/** Returns the pools in which the endpoint has an address. */
function findEndpointPools(pools: NetworkRecord["pools"], addresses: readonly string[]): NetworkRecord["pools"] {
  return pools.filter(({ pool }) => addresses.some((address) => contains(parsePrefix(pool), parsePrefix(address).ip)));
}
