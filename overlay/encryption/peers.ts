import type { Cluster, ClusterNode } from "../../cluster/networks/cluster.ts";
import type {
  WireguardChange,
  WireguardEndpoint,
  WireguardKey,
  WireguardPeer,
  WireguardPeerChange,
  WireguardState,
} from "../../kernel/links/wireguard.ts";
import { prefixKey } from "../../kernel/object-keys.ts";
import { equalIp, hostPrefix, type Prefix, parseIp } from "../../lib/address.ts";
import { listRoutedPrefixes, remoteEndpoint } from "../table.ts";
import type { NatInput } from "./model.ts";
import { listTunnelAddresses, listUnderlayAddresses } from "./routing.ts";

/** Any interval other than 0 makes WireGuard greet the peer at once. */
const GREETING_KEEPALIVE_S = 25;
/** Keeps a NAT mapping with a timeout of 30 s open, even if a keepalive is lost. */
const NAT_KEEPALIVE_S = 10;

export interface DesiredPeer {
  readonly node: ClusterNode;
  readonly publicKey: WireguardKey;
  /** Undefined until the address of a peer behind NAT is known. */
  readonly endpoint: WireguardEndpoint | undefined;
  /** Set if `endpoint` is a guess, which must not replace an endpoint that WireGuard has learned. */
  readonly isGuess?: true;
  /** The keepalive interval in seconds, if the peer needs one. */
  readonly keepalive?: number;
  readonly allowedIps: readonly Prefix[];
}

export interface DesiredDevice {
  readonly privateKey: WireguardKey | undefined;
  readonly port: number;
  readonly peers: readonly DesiredPeer[];
}

/**
 * Computes the peers of the device. `keys` holds public keys by node ID. WireGuard cannot distinguish nodes that share a
 * key, so none of them becomes a peer.
 */
export function computePeers(
  cluster: Cluster,
  self: ClusterNode,
  keys: ReadonlyMap<string, WireguardKey>,
  port: number,
  nat?: NatInput,
): DesiredPeer[] {
  const holders = Map.groupBy(cluster.nodes, ({ name }) => keys.get(name));
  const listPrefixes = createPrefixLister(cluster);
  const peers = cluster.nodes.flatMap((node): DesiredPeer[] => {
    const [publicKey, ip] = [keys.get(node.name), remoteEndpoint(self, node)];
    if (node === self || publicKey === undefined || ip === undefined || holders.get(publicKey)?.length !== 1) return [];
    const peer = { node, publicKey, endpoint: { ip, port }, allowedIps: listPrefixes(node) };
    return [nat === undefined ? peer : applyNat(peer, port, nat)];
  });
  // A replaced host can have the address of its predecessor. As with routes, the last node gets the prefix, unless
  // that node has left.
  const claimants = [...peers.filter(({ node }) => node.hasLeft), ...peers.filter(({ node }) => !node.hasLeft)];
  const owners = new Map(claimants.flatMap((peer) => peer.allowedIps.map((prefix) => [prefixKey(prefix), peer])));
  return peers.map((peer) => ({
    ...peer,
    allowedIps: peer.allowedIps.filter((prefix) => owners.get(prefixKey(prefix)) === peer),
  }));
}

function applyNat(peer: DesiredPeer, port: number, { isMasqueraded, paths }: NatInput): DesiredPeer {
  const path = paths.get(peer.node.name);
  const keepalive = isMasqueraded && path?.kind !== "separated" && { keepalive: NAT_KEEPALIVE_S };
  if (path === undefined) return { ...peer, ...keepalive };
  const endpoint = path.address === undefined ? undefined : { ip: parseIp(path.address), port };
  // Many routers keep the source port. The guess then restores the tunnel sooner than the peer's next handshake.
  return { ...peer, endpoint, ...keepalive, ...(path.kind === "masqueraded" && { isGuess: true }) };
}

/** Returns a function that lists the addresses that the tunnel carries to and from a node. */
export function createPrefixLister(cluster: Cluster): (node: ClusterNode) => Prefix[] {
  const staticAddresses = Map.groupBy(cluster.staticNodes ?? [], ([, node]) => node);
  return (node) => [
    ...listTunnelAddresses(node),
    // A node answers from its underlay address when a container connects to that address.
    ...listUnderlayAddresses(node),
    ...listSubnetPrefixes(cluster, node),
    ...(staticAddresses.get(node.name) ?? []).map(([address]) => hostPrefix(parseIp(address))),
  ];
}

function listSubnetPrefixes({ overlays }: Cluster, node: ClusterNode): Prefix[] {
  return overlays.flatMap((overlay) => {
    const { v4, v6 } = node.subnets.get(overlay.name) ?? {};
    return [...(v4 === undefined ? [] : listRoutedPrefixes(overlay, v4)), ...(v6 === undefined ? [] : [v6])];
  });
}

/** Returns the public keys that the device has for the nodes, by node ID. */
export function recoverKeys({ nodes }: Cluster, { peers }: WireguardState): Map<string, WireguardKey> {
  const keys = new Map(
    peers.flatMap(({ publicKey, allowedIps }) => allowedIps.map((ip) => [prefixKey(ip), publicKey])),
  );
  return new Map(
    nodes.flatMap(({ name, vtep }) => {
      const key = keys.get(prefixKey(hostPrefix(vtep.ip.ip)));
      return key === undefined ? [] : [[name, key]];
    }),
  );
}

export interface DevicePlanOptions {
  /** False while the cluster view may be incomplete. Unknown peers and prefixes are then kept. */
  readonly removing: boolean;
  /** WireGuard learns endpoints from traffic, so an endpoint that differs is overwritten only if this returns true. */
  readonly resetsEndpoint: (peer: DesiredPeer) => boolean;
}

/** Computes the change from the observed to the desired configuration, or undefined if the device is in sync. Pure. */
export function planDevice(
  desired: DesiredDevice,
  observed: WireguardState,
  options: DevicePlanOptions,
): WireguardChange | undefined {
  const { privateKey, port } = desired;
  const hasNewKey = privateKey !== undefined && clampKey(privateKey) !== observed.privateKey;
  const present = new Map(observed.peers.map((peer) => [peer.publicKey, peer]));
  const wantedKeys = new Set(desired.peers.map(({ publicKey }) => publicKey));
  const wantedPrefixes = new Set(desired.peers.flatMap(({ allowedIps }) => allowedIps.map(prefixKey)));
  const isWanted = (prefix: Prefix) => wantedPrefixes.has(prefixKey(prefix));
  const updates = desired.peers.flatMap((peer) => {
    const found = present.get(peer.publicKey);
    const { publicKey, endpoint, allowedIps } = peer;
    // Without a greeting, a peer that still has an old session would be cut off for 15 s.
    const creation = { publicKey, ...(endpoint && { endpoint }), allowedIps, keepalive: GREETING_KEEPALIVE_S };
    if (found === undefined) return [creation];
    if (found.hasPresharedKey) return [{ publicKey, remove: true }, creation];
    const greeting = hasNewKey ? [{ publicKey, keepalive: GREETING_KEEPALIVE_S }] : [];
    return [...planPeer(peer, found, isWanted, options), ...greeting];
  });
  // Removals come last, so that a prefix always has a peer while it moves to a node's new key.
  const removals = observed.peers
    .filter(
      ({ publicKey, allowedIps }) => !wantedKeys.has(publicKey) && (options.removing || allowedIps.some(isWanted)),
    )
    .map(({ publicKey }) => ({ publicKey, remove: true }));
  // Permanent keepalives would make an idle node renew a session with every peer every two minutes.
  const greeted = new Set(
    updates.flatMap((update) =>
      "keepalive" in update && update.keepalive === GREETING_KEEPALIVE_S ? update.publicKey : [],
    ),
  );
  const settled = desired.peers.flatMap(({ publicKey, keepalive = 0 }) =>
    greeted.has(publicKey) ? { publicKey, keepalive } : [],
  );
  const peers = [...updates, ...removals, ...settled];
  if (!hasNewKey && port === observed.port && peers.length === 0) return undefined;
  return { ...(hasNewKey && { privateKey }), ...(port !== observed.port && { port }), peers };
}

function planPeer(
  peer: DesiredPeer,
  found: WireguardPeer,
  isWanted: (prefix: Prefix) => boolean,
  { removing, resetsEndpoint }: DevicePlanOptions,
): WireguardPeerChange[] {
  const { publicKey, endpoint, allowedIps, keepalive = 0 } = peer;
  const present = new Set(found.allowedIps.map(prefixKey));
  const missing = allowedIps.filter((prefix) => !present.has(prefixKey(prefix)));
  // Replacing the list interrupts traffic briefly. A prefix that moves to another peer needs no replacement.
  const hasObsolete = removing && !found.allowedIps.every(isWanted);
  const hasEndpoint =
    endpoint === undefined || (found.endpoint?.port === endpoint.port && equalIp(found.endpoint.ip, endpoint.ip));
  const change = {
    ...(hasObsolete ? { replaceAllowedIps: true, allowedIps } : missing.length > 0 && { allowedIps: missing }),
    ...(!hasEndpoint && (found.endpoint === undefined || (!peer.isGuess && resetsEndpoint(peer))) && { endpoint }),
    ...(found.keepalive !== keepalive && { keepalive }),
  };
  return Object.keys(change).length === 0 ? [] : [{ publicKey, ...change }];
}

/** Returns the nodes behind NAT that have completed a handshake from an address other than their own. */
export function findTranslatedPeers(
  peers: readonly DesiredPeer[],
  observed: WireguardState,
  { paths }: NatInput,
): ClusterNode[] {
  const present = new Map(observed.peers.map((peer) => [peer.publicKey, peer]));
  return peers.flatMap(({ node, publicKey }) => {
    const { endpoint, lastHandshake } = present.get(publicKey) ?? {};
    const isIndirect = paths.has(node.name) && paths.get(node.name)?.kind !== "direct";
    return isIndirect && lastHandshake && endpoint && !equalIp(endpoint.ip, node.address) ? node : [];
  });
}

/** Returns a private key as WireGuard stores it (RFC 7748 section 5). */
function clampKey(key: WireguardKey): WireguardKey {
  const clamp = (byte: number, index: number) => (index === 0 ? byte & 248 : index === 31 ? (byte & 127) | 64 : byte);
  return Uint8Array.fromHex(key).map(clamp).toHex();
}
