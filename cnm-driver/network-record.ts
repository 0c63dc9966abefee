import {
  contains,
  equalIp,
  equalPrefix,
  formatIp,
  formatPrefix,
  networkPrefix,
  offsetIp,
  overlaps,
  parsePrefix,
} from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { BINDING_OPTIONS, checkBinding, readBinding, toBoundPools, toFlatField } from "./binding.ts";
import { deriveMac } from "./endpoint-link.ts";
import { canReportPorts, type ReportedPorts } from "./gateway/network.ts";
import { ADDRESS_SPACE } from "./lease.ts";
import { isInternal, readNetworkOptions } from "./network-options.ts";
import { type DockerOverlay, describePools, requireOverlay } from "./overlay.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";
import type { CreateEndpointRequest, CreateNetworkRequest, PoolData } from "./request.ts";

/** Builds a network record. Throws `invalid` if an overlay network's pools are not assigned to this node. */
export function buildNetworkRecord(
  request: CreateNetworkRequest,
  overlays: readonly DockerOverlay[],
  now: number,
  reportedPorts: ReportedPorts,
): NetworkRecord {
  const record = describeNetwork(request, overlays, now);
  const overlay = overlays.find(({ name }) => name === record.overlay);
  return overlay && canReportPorts(record, overlay, reportedPorts) ? { ...record, reportsPorts: true } : record;
}

function describeNetwork(
  { network: id, options, pools }: CreateNetworkRequest,
  overlays: readonly DockerOverlay[],
  now: number,
): NetworkRecord {
  const parsed = readNetworkOptions(options);
  const overlayName = parsed.network ?? parsed.overlay;
  const { bridge, mtu, isolated, masquerade, ifacePrefix, hostBinding } = parsed;
  const common = {
    id,
    internal: isInternal(options),
    isolated,
    masquerade,
    createdAt: now,
    ...(mtu === undefined ? {} : { mtu }),
    ...(ifacePrefix === undefined ? {} : { ifacePrefix }),
    ...(hostBinding === "0.0.0.0" ? { bindsAll: true as const } : hostBinding !== undefined && { hostBinding }),
  };
  const boundTo = readBinding(parsed, pools, overlays);
  if (boundTo !== undefined) {
    const overlay = requireOverlay(overlays, boundTo);
    checkBinding(overlay, common.internal, parsed.project);
    checkClosedBridge(overlay, bridge);
    const boundFields = { overlay: overlay.name, isBound: true, bridge: bridge ?? overlay.bridge } as const;
    const layout = { ...toFlatField(overlay), ...(overlay.project !== undefined && { isOneSubnet: true as const }) };
    return { ...common, ...boundFields, ...layout, foreignIpam: true, pools: toBoundPools(overlay) };
  }
  if (overlayName === undefined && isHostLocal(overlays, pools)) {
    const shortId = id.slice(0, 12);
    const localFields = { overlay: `host-${shortId}`, isLocal: true, bridge: bridge ?? `d-${shortId}` } as const;
    return { ...common, ...localFields, foreignIpam: true, pools: pools.map(toLocalPool) };
  }
  const overlay =
    overlayName === undefined ? findOverlayByPools(overlays, pools) : requireOverlay(overlays, overlayName);
  const own = pools.map((pool) => toRecordedPool(overlay, pool));
  if (own.length === 0 || own.length !== new Set(pools.map(({ pool }) => pool.ip.family)).size) {
    throw new NetError("invalid", {
      tried: `create network ${id.slice(0, 12)} on overlay ${overlay.name}`,
      reason: `the network has ${pools.length} subnets`,
      remedy: "specify at most one subnet per address family",
    });
  }
  const foreignIpam = pools.some(({ addressSpace }) => addressSpace !== ADDRESS_SPACE);
  if (overlay.closed === true) {
    if (foreignIpam) {
      throw new NetError("invalid", {
        tried: `create network ${id.slice(0, 12)} on overlay ${overlay.name}`,
        reason: "another IPAM driver cannot allocate the addresses of a closed network",
        remedy: `create the network with ${BINDING_OPTIONS}`,
      });
    }
    checkBinding(overlay, common.internal, parsed.project);
  }
  checkClosedBridge(overlay, bridge);
  return {
    ...common,
    ...toFlatField(overlay),
    overlay: overlay.name,
    bridge: bridge ?? overlay.bridge,
    foreignIpam,
    pools: own,
  };
}

/** The packet filter recognizes a closed network by its bridge's name, so another bridge would not be filtered. */
export function checkClosedBridge(overlay: DockerOverlay, bridge: string | undefined): void {
  const isGuarded = overlay.closed === true || overlay.guard?.bindAddresses === true;
  if (!isGuarded || bridge === undefined || bridge === overlay.bridge) return;
  throw new NetError("invalid", {
    tried: `use bridge ${bridge} for overlay ${overlay.name}`,
    reason: `a ${overlay.closed === true ? "closed network" : "network with isolation or policies"} must use its own bridge, ${overlay.bridge}`,
    remedy: "omit com.docker.network.bridge.name",
  });
}

/**
 * Returns true if all subnets come from another IPAM driver, such as Docker's default, and lie outside the overlays. A
 * subnet inside an overlay would be routed to other nodes.
 */
function isHostLocal(overlays: readonly DockerOverlay[], pools: readonly PoolData[]): boolean {
  const ranges = overlays.flatMap((overlay) => overlay.pools.map(({ range }) => range));
  return (
    pools.length > 0 &&
    pools.every(({ pool, addressSpace }) => {
      return addressSpace !== ADDRESS_SPACE && !ranges.some((range) => overlaps(range, pool));
    })
  );
}

function toLocalPool({ pool, gateway, aux }: PoolData): NetworkRecord["pools"][number] {
  const first = offsetIp(networkPrefix(pool).ip, 1) ?? pool.ip;
  return { pool: formatPrefix(pool), gateway: formatIp(gateway ?? first), aux: aux.map(formatIp) };
}

function findOverlayByPools(overlays: readonly DockerOverlay[], pools: readonly PoolData[]): DockerOverlay {
  const found = overlays.find((overlay) =>
    overlay.pools.some((own) => pools.some(({ pool }) => equalPrefix(own.pool, pool))),
  );
  if (found !== undefined) return found;
  const known = overlays.map((overlay) => `${overlay.name} (${describePools(overlay)})`).join(", ");
  throw new NetError("invalid", {
    tried: `find the overlay of ${pools.map(({ pool }) => formatPrefix(pool)).join(" and ") || "a network"}`,
    reason: known === "" ? "this node has no overlay" : `no overlay has a matching subnet: this node has ${known}`,
    remedy:
      `omit --subnet, and create the network with ${BINDING_OPTIONS} for a separate cluster network, ` +
      "or with --ipam-driver dcos to share an overlay",
  });
}

function toRecordedPool(overlay: DockerOverlay, { pool, gateway, aux }: PoolData): NetworkRecord["pools"][number] {
  const own = overlay.pools.find((candidate) => equalPrefix(candidate.pool, pool));
  const poolError = (reason: string) =>
    new NetError("invalid", {
      tried: `create a network with ${formatPrefix(pool)} on overlay ${overlay.name}`,
      reason,
      remedy: `omit --subnet and --gateway, and create the network with --ipam-driver dcos or with ${BINDING_OPTIONS}`,
    });
  if (own === undefined) throw poolError(`this node's Docker containers must use ${describePools(overlay)}`);
  if (gateway !== undefined && !equalIp(gateway, own.gateway)) {
    throw poolError(`the subnet's gateway is ${formatIp(own.gateway)}, not ${formatIp(gateway)}`);
  }
  return { pool: formatPrefix(own.pool), gateway: formatIp(own.gateway), aux: aux.map(formatIp) };
}

/**
 * Rejects a second bridge for one overlay, because two bridges with the same subnet would create conflicting routes.
 * Also rejects a bridge that belongs to another overlay.
 */
function rejectBridgeConflict(networks: readonly NetworkRecord[], { overlay, bridge }: NetworkRecord): void {
  const onOtherBridge = networks.find((known) => known.overlay === overlay && known.bridge !== bridge);
  const onOtherOverlay = networks.find((known) => known.overlay !== overlay && known.bridge === bridge);
  if (onOtherBridge === undefined && onOtherOverlay === undefined) return;
  throw new NetError("conflict", {
    tried: `use bridge ${bridge} for overlay ${overlay}`,
    reason:
      onOtherBridge === undefined
        ? `the bridge belongs to overlay ${onOtherOverlay?.overlay}`
        : `network ${onOtherBridge.id.slice(0, 12)} has the overlay's addresses on bridge ${onOtherBridge.bridge}`,
    remedy: "omit com.docker.network.bridge.name",
  });
}

/** Builds an endpoint record. Throws `invalid` if an address is outside the network. */
export function buildEndpointRecord(
  request: CreateEndpointRequest,
  network: NetworkRecord,
  now: number,
): EndpointRecord {
  const { endpoint: id, addresses } = request;
  const pools = network.pools.map(({ pool }) => parsePrefix(pool));
  const outside = addresses.find(({ ip }) => !pools.some((pool) => contains(pool, ip)));
  if (outside !== undefined || addresses.length === 0) {
    throw new NetError("invalid", {
      tried: `create endpoint ${id.slice(0, 12)}`,
      reason:
        outside === undefined ? "the endpoint has no address" : `${formatPrefix(outside)} is outside of the network`,
      remedy: `use an IPAM driver that allocates addresses from ${network.pools.map(({ pool }) => pool).join(" and ")}`,
    });
  }
  return {
    id,
    network: network.id,
    addresses: addresses.map(formatPrefix),
    mac: request.mac ?? deriveMac(addresses),
    joined: false,
    ports: [],
    createdAt: now,
  };
}

/** Throws `conflict` if the ID exists with different settings, or if the bridge conflicts with another network. */
export function checkNetworkConflict(networks: readonly NetworkRecord[], desired: NetworkRecord): void {
  const known = networks.find(({ id }) => id === desired.id);
  if (known !== undefined && !sameNetwork(known, desired)) {
    throw new NetError("conflict", {
      tried: `create network ${desired.id.slice(0, 12)}`,
      reason: `a network with this ID exists on overlay ${known.overlay} with different settings`,
    });
  }
  rejectBridgeConflict(networks, desired);
}

/** Throws `conflict` if the existing endpoint differs from the request. */
export function checkEndpointConflict(known: EndpointRecord, request: CreateEndpointRequest): void {
  const { network, addresses, mac } = request;
  // A request for a bound network has no addresses.
  const same = addresses.length === 0 || known.addresses.join() === addresses.map(formatPrefix).join();
  if (same && known.network === network && (mac === undefined || mac === known.mac)) return;
  throw new NetError("conflict", {
    tried: `create endpoint ${known.id.slice(0, 12)}`,
    reason: `an endpoint with this ID already has ${known.addresses.join(" and ")}`,
  });
}

function sameNetwork(a: NetworkRecord, b: NetworkRecord): boolean {
  return JSON.stringify({ ...a, createdAt: 0 }) === JSON.stringify({ ...b, createdAt: 0 });
}
