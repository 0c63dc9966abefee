import type { ConfigObject } from "../cni/config.ts";
import { contains, formatIp, formatPrefix, type Ip, type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { ensureBridge, removeBridge } from "./bridge.ts";
import { addEndpointFirewall, closePorts, removeEndpointFirewall } from "./endpoint-firewall.ts";
import { containerEnd, ensurePair, hasPair, removePair } from "./endpoint-link.ts";
import { chooseHostPorts, type HostPortContext } from "./host-port-choice.ts";
import type { IpamDriver } from "./ipam.ts";
import { checkEndpointConflict, checkNetworkConflict, endpointRecord, networkRecord } from "./network-record.ts";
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
  readonly #parts: NetworkDependencies;

  constructor(parts: NetworkDependencies) {
    this.#parts = parts;
  }

  async createNetwork(body: ConfigObject, overlays: readonly DockerOverlay[]): Promise<object> {
    const { store, kernel, clock } = this.#parts;
    const request = readCreateNetwork(body);
    const record = networkRecord(request, overlays, clock.now());
    const known = store.network(record.id);
    checkNetworkConflict(store.networks(), record);
    const overlay = resolveOverlay(overlays, record);
    try {
      await store.putNetwork(known ?? record);
      ensureBridge(kernel, bridgeSpec(record, overlay.mtu));
    } catch (error) {
      if (known === undefined) store.removeNetwork(record.id);
      throw error;
    }
    return {};
  }

  deleteNetwork(body: ConfigObject): object {
    const { store, kernel } = this.#parts;
    const id = readNetworkId(body);
    for (const endpoint of store.endpoints(id)) this.destroyEndpoint(endpoint);
    const record = store.network(id);
    if (record === undefined) return {};
    const isShared = store.networks().some((other) => other.id !== id && other.bridge === record.bridge);
    if (!isShared) removeBridge(kernel, bridgeSpec(record, 0));
    // Remove the record last, so that a retry after a crash can finish the cleanup.
    store.removeNetwork(id);
    return {};
  }

  createEndpoint(body: ConfigObject, overlays: readonly DockerOverlay[]): object {
    const { store, clock } = this.#parts;
    const request = readCreateEndpoint(body);
    const network = this.#network(request);
    const known = store.endpoint(request.endpoint);
    const record = known ?? endpointRecord(request, network, clock.now());
    checkEndpointConflict(record, request);
    const mtu = network.mtu ?? resolveOverlay(overlays, network).mtu;
    try {
      // Take the lease first. The record would make an abandoned lease for this address appear to be in use.
      this.#hold(network, record);
      store.putEndpoint(record);
      this.#connect(record, network, mtu);
    } catch (error) {
      if (known === undefined) this.destroyEndpoint(record);
      throw error;
    }
    // Return only fields that Docker left unset. Docker rejects a response that repeats a field, even unchanged.
    return request.mac === undefined ? { Interface: { MacAddress: record.mac } } : {};
  }

  deleteEndpoint(body: ConfigObject): object {
    const { store, kernel } = this.#parts;
    const { endpoint } = readEndpointRequest(body);
    const known = store.endpoint(endpoint);
    if (known === undefined) removePair(kernel, endpoint);
    else this.destroyEndpoint(known);
    return {};
  }

  /** Docker does not display this data. It is available by querying the plugin socket directly. */
  endpointInfo(body: ConfigObject): object {
    const { store } = this.#parts;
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
    const { store, kernel, files } = this.#parts;
    const request = readEndpointRequest(body);
    const network = this.#network(request);
    const endpoint = this.#endpoint(request);
    const overlay = resolveOverlay(overlays, network);
    const joined = { ...endpoint, joined: true };
    if (!hasPair(kernel, endpoint.id)) this.#connect(joined, network, network.mtu ?? overlay.mtu);
    store.putEndpoint(joined);
    addEndpointFirewall(kernel, files, { network, endpoint: joined, inside: overlay.inside });
    return {
      InterfaceName: { SrcName: containerEnd(endpoint.id), DstPrefix: network.ifacePrefix ?? "eth" },
      ...(network.internal
        ? { StaticRoutes: routesInside(network, endpoint, overlay) }
        : gatewaysOf(network, endpoint)),
      // Prevent Docker from attaching the container to its own gateway bridge.
      DisableGatewayService: true,
    };
  }

  leave(body: ConfigObject): object {
    const { store, kernel, files } = this.#parts;
    const { network, endpoint } = readEndpointRequest(body);
    const overlay = store.network(network)?.overlay;
    if (overlay !== undefined) removeEndpointFirewall(kernel, files, overlay, endpoint);
    const known = store.endpoint(endpoint);
    if (known !== undefined) store.putEndpoint({ ...known, joined: false, ports: [] });
    return {};
  }

  program(body: ConfigObject, overlays: readonly DockerOverlay[]): object {
    const { store, kernel, files } = this.#parts;
    const request = readEndpointRequest(body);
    const wanted = readPortRequests(body);
    const network = this.#network(request);
    const endpoint = this.#endpoint(request);
    if (network.internal || wanted.length + endpoint.ports.length === 0) return {};
    closePorts(kernel, files, network.overlay, endpoint.id);
    const ports = chooseHostPorts(this.#parts, wanted, network.hostBinding);
    const programmed = { ...endpoint, ports };
    addEndpointFirewall(kernel, files, { network, endpoint: programmed, inside: insideOf(overlays, network) });
    store.putEndpoint(programmed);
    return {};
  }

  revoke(body: ConfigObject): object {
    const { store, kernel, files } = this.#parts;
    const { network, endpoint } = readEndpointRequest(body);
    const overlay = store.network(network)?.overlay;
    const known = store.endpoint(endpoint);
    if (known?.ports.length === 0) return {};
    if (overlay !== undefined) closePorts(kernel, files, overlay, endpoint);
    if (known !== undefined) store.putEndpoint({ ...known, ports: [] });
    return {};
  }

  /** Removes an endpoint and all its resources. */
  destroyEndpoint(endpoint: EndpointRecord): void {
    const { store, kernel, files } = this.#parts;
    removePair(kernel, endpoint.id);
    const overlay = store.network(endpoint.network)?.overlay;
    // Leave has already removed the firewall entries of an endpoint that is not joined.
    if (overlay !== undefined && endpoint.joined) removeEndpointFirewall(kernel, files, overlay, endpoint.id);
    this.#drop(store.network(endpoint.network), endpoint);
    store.removeEndpoint(endpoint.id);
  }

  /**
   * Records leases from another IPAM driver. That driver never allocates an address twice, so any other endpoint with
   * the same address is left over from a Docker crash and is removed.
   */
  #hold(network: NetworkRecord, { id, addresses }: EndpointRecord): void {
    if (!network.foreignIpam) return;
    const former = this.#parts.store
      .endpoints(network.id)
      .filter((endpoint) => endpoint.id !== id && endpoint.addresses.some((address) => addresses.includes(address)));
    for (const endpoint of former) this.destroyEndpoint(endpoint);
    // Only Docker allocates addresses on a host-local network, so no lease is needed.
    if (network.isLocal === true) return;
    for (const address of addresses) this.#parts.leases.hold(network.overlay, parsePrefix(address).ip, id);
  }

  /** Skips leases from the dcos IPAM driver. Docker releases them itself, and they may already be reallocated. */
  #drop(network: NetworkRecord | undefined, { id, addresses }: EndpointRecord): void {
    if (network?.foreignIpam !== true || network.isLocal === true) return;
    for (const address of addresses) this.#parts.leases.drop(network.overlay, parsePrefix(address).ip, id);
  }

  #connect(endpoint: EndpointRecord, network: NetworkRecord, mtu: number): void {
    const { kernel } = this.#parts;
    const { bridge, isolated } = network;
    // Leave addresses and sysctls to the repair loop, because every query here waits for the kernel's RTNL lock.
    if (kernel.link(bridge)?.up !== true) ensureBridge(kernel, bridgeSpec(network, mtu));
    ensurePair(kernel, { endpoint: endpoint.id, bridge, mac: endpoint.mac, mtu, isolated });
  }

  #network({ network }: EndpointRequest): NetworkRecord {
    const record = this.#parts.store.network(network);
    if (record !== undefined) return record;
    throw new NetError("not-found", {
      tried: `use network ${network.slice(0, 12)}`,
      said: "this driver has no record of the network",
      remedy: "remove and recreate the network; the agent does this automatically for networks that it created",
    });
  }

  #endpoint({ endpoint }: EndpointRequest): EndpointRecord {
    const record = this.#parts.store.endpoint(endpoint);
    if (record !== undefined) return record;
    throw new NetError("not-found", {
      tried: `use endpoint ${endpoint.slice(0, 12)}`,
      said: "this driver has no record of the endpoint",
      remedy: "start the container again",
    });
  }
}

/** Returns the desired bridge state. `overlayMtu` applies unless the network sets its own MTU. */
export function bridgeSpec(network: NetworkRecord, overlayMtu: number): Parameters<typeof ensureBridge>[1] {
  return {
    name: network.bridge,
    overlay: network.overlay,
    mtu: network.mtu ?? overlayMtu,
    gateways: network.pools.map(({ pool, gateway }) => ({ ip: parseIp(gateway), length: parsePrefix(pool).length })),
  };
}

/** Returns all overlay ranges, or an empty list if the network's overlay no longer exists on this node. */
function insideOf(overlays: readonly DockerOverlay[], network: NetworkRecord): readonly Prefix[] {
  if (network.isLocal === true) return resolveOverlay(overlays, network).inside;
  return overlays.find(({ name }) => name === network.overlay)?.inside ?? [];
}

function gatewaysOf({ pools }: NetworkRecord, { addresses }: EndpointRecord): object {
  const of = (family: 4 | 6): Ip | undefined =>
    servedPools(pools, addresses)
      .map(({ gateway }) => parseIp(gateway))
      .find((ip) => ip.family === family);
  const v4 = of(4);
  const v6 = of(6);
  return {
    ...(v4 === undefined ? {} : { Gateway: formatIp(v4) }),
    ...(v6 === undefined ? {} : { GatewayIPv6: formatIp(v6) }),
  };
}

/** Docker's route type for a next hop. The hop must be in the container's subnet, as the bridge address is. */
const NEXT_HOP = 0;

/** Returns routes to the rest of the overlay for an internal network, which has no default route. */
function routesInside(network: NetworkRecord, { addresses }: EndpointRecord, { pools }: DockerOverlay): object[] {
  if (network.isLocal === true) return [];
  const served = new Set(servedPools(network.pools, addresses).map(({ pool }) => pool));
  return pools
    .filter(({ pool }) => served.has(formatPrefix(pool)))
    .map(({ range, gateway }) => ({
      Destination: formatPrefix(range),
      RouteType: NEXT_HOP,
      NextHop: formatIp(gateway),
    }));
}

/** Returns the pools in which the endpoint has an address. */
function servedPools(pools: NetworkRecord["pools"], addresses: readonly string[]): NetworkRecord["pools"] {
  return pools.filter(({ pool }) => addresses.some((address) => contains(parsePrefix(pool), parsePrefix(address).ip)));
}
