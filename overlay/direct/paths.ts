import type { ClusterNode } from "../../cluster/networks/cluster.ts";
import { ipKey, prefixKey } from "../../kernel/object-keys.ts";
import { contains, equalIp, type Family, type Ip, type Prefix, parsePrefix } from "../../lib/address.ts";
import { describeOwnObstacle, describePeerObstacle, findUplinkObstacle, type UplinkObstacle } from "./obstacles.ts";
import { type DirectRange, findProbeAddress, findSubnet } from "./ranges.ts";

/** Every path is probed once a second, so this limit bounds the cost. Further peers stay in the tunnel. */
export const MAX_PATHS = 512;
const LINK_LOCAL = parsePrefix("fe80::/64");

/** The link that has the node's address. */
export interface Uplink {
  readonly dev: string;
  readonly addresses: readonly Prefix[];
}

/** The way to one peer's subnet of one range, without the tunnel. */
export interface DirectPath {
  /** Changes with anything that makes earlier probes meaningless. */
  readonly key: string;
  readonly node: string;
  readonly range: DirectRange;
  readonly subnet: Prefix;
  readonly probe: Ip;
  readonly dev: string;
  readonly nextHop: Ip;
}

/** A peer, or one of its ranges, that is not probed. */
export interface ExcludedPeer {
  readonly node: string;
  readonly range?: DirectRange;
  readonly reason: string;
}

/** The part of a peer's node fact that concerns direct routing. */
export interface Announcement {
  readonly nextHops: readonly Ip[];
  readonly obstacles: readonly string[];
}

export interface PathInput {
  readonly nodes: readonly ClusterNode[];
  readonly self: string;
  /** Includes the ranges that `obstacles` exclude, so that both ends report the same ranges and apply the same limit. */
  readonly ranges: readonly DirectRange[];
  readonly uplink: Uplink;
  readonly obstacles: readonly UplinkObstacle[];
  /** Returns undefined if the node does not have the setting. */
  readonly announcementOf: (node: string) => Announcement | undefined;
}

export interface PathSelection {
  readonly paths: readonly DirectPath[];
  readonly excluded: readonly ExcludedPeer[];
}

/** Returns the address at which peers reach this node. The link-local address also exists on an IPv4 underlay. */
export function findOwnNextHop({ addresses }: Uplink, self: ClusterNode, family: Family): Ip | undefined {
  if (family === 6) return addresses.find(({ ip }) => contains(LINK_LOCAL, ip))?.ip;
  return self.address.family === 4 ? self.address : addresses.find(({ ip }) => ip.family === 4)?.ip;
}

/** Selects the paths to probe, and gives the reason for every other peer. */
export function selectPaths(input: PathInput): PathSelection {
  const excluded: ExcludedPeer[] = [];
  const paths: DirectPath[] = [];
  const candidates = input.nodes.filter((node) => {
    const reason = node.name === input.self ? undefined : findObstacle(node, input);
    if (reason !== undefined) excluded.push({ node: node.name, reason });
    return reason === undefined;
  });
  const limit = Math.floor(MAX_PATHS / Math.max(1, input.ranges.length));
  const { near, far } = splitByDistance(candidates, input.self, limit);
  for (const { name } of far) excluded.push({ node: name, reason: `at most ${limit} peers are routed directly` });
  for (const found of near.flatMap((peer) => input.ranges.flatMap((range) => buildPath(peer, range, input) ?? []))) {
    if ("reason" in found) excluded.push(found);
    else paths.push(found);
  }
  return { paths, excluded };
}

function findObstacle(peer: ClusterNode, { ranges, uplink, announcementOf }: PathInput): string | undefined {
  if (!isOnLink(uplink, peer.address)) return `not in a subnet of ${uplink.dev}`;
  if (announcementOf(peer.name) === undefined) return "direct_routing is off there, or its agent has stopped";
  return ranges.some((range) => findSubnet(peer, range)) ? undefined : "no eligible network has a subnet on both nodes";
}

function isOnLink({ addresses }: Uplink, ip: Ip): boolean {
  return addresses.some((own) => contains(own, ip)) && !addresses.some((own) => equalIp(own.ip, ip));
}

/** Prefers the neighbors in a ring of the node IDs, so that two nodes select each other or neither does. */
function splitByDistance(nodes: readonly ClusterNode[], self: string, limit: number) {
  const ring = nodes.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const own = ring.findIndex(({ name }) => name === self);
  const peers = [...ring.slice(own + 1), ...ring.slice(0, own)];
  const far = peers.splice(Math.floor(limit / 2), peers.length > limit ? peers.length - 2 * Math.floor(limit / 2) : 0);
  return { near: peers, far };
}

function buildPath(peer: ClusterNode, range: DirectRange, input: PathInput): DirectPath | ExcludedPeer | undefined {
  const { uplink, obstacles, announcementOf } = input;
  const node = peer.name;
  const subnet = findSubnet(peer, range);
  const probe = subnet && findProbeAddress(subnet);
  if (subnet === undefined || probe === undefined) return undefined;
  const own = findUplinkObstacle(obstacles, probe.family);
  if (own !== undefined) return { node, range, reason: describeOwnObstacle(own, uplink.dev) };
  const announced = announcementOf(node);
  const nextHop = announced?.nextHops.find(({ family }) => family === probe.family);
  if (nextHop === undefined)
    return { node, range, reason: describePeerObstacle(findUplinkObstacle(announced?.obstacles ?? [], probe.family)) };
  if (!isOnLink(uplink, nextHop)) return { node, range, reason: `the next hop is not in a subnet of ${uplink.dev}` };
  const key = [node, prefixKey(range.subnet), prefixKey(subnet), uplink.dev, ipKey(nextHop)].join(" ");
  return { key, node, range, subnet, probe, dev: uplink.dev, nextHop };
}
