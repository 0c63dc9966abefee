import type { OverlayNetwork } from "../../../cluster/allocation/network.ts";
import { listNetworkRanges } from "../../../cluster/allocation/network-ranges.ts";
import type { OverlaySpec } from "../../../cluster/definition/kinds/overlay.ts";
import type { Overlay, OverlayRange } from "../../../cluster/networks/cluster.ts";
import { type FlatKeys, findFlatProblem } from "../../../cluster/networks/flat.ts";
import { findFreeRange, findSharedRange, type UsedRange } from "../../../cluster/networks/free-range.ts";
import type { Lane } from "../../../cluster/networks/lane.ts";
import { type Access, findAccessProblem, pickClosedKeys } from "../../../cluster/networks/network-keys.ts";
import {
  blockCount,
  maxNodeLength,
  overlayNameProblem,
  overlayRange,
  validateRange,
} from "../../../cluster/networks/subnet.ts";
import {
  addressBits,
  type Family,
  formatPrefix,
  isNetwork,
  networkPrefix,
  overlaps,
  type Prefix,
  parsePrefix,
  tryParsePrefix,
} from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";
import type { NetworkRequest } from "../../api/networks.ts";
import { completeFlatKeys, readFlatOptions } from "./flat-plan.ts";

const DEFAULT_NODE_PREFIX = { 4: 24, 6: 80 } as const;
/** An automatic range preferably has subnets for at least 256 nodes (IPv4) or 65,536 nodes (IPv6). */
const MIN_NODE_BITS = { 4: 8, 6: 16 } as const;
/** Defaults leave room for the cluster to grow by this factor. */
const GROWTH_FACTOR = 4;
/** A flat network is usually a /24, so more room for nodes would leave each node too few addresses. */
const FLAT_GROWTH_FACTOR = 2;
/** A network with this suffix would share a lease directory with another network's Docker containers. */
const DOCKER_LEASE_SUFFIX = /\.docker6?$/;

export type WriteRequest = Extract<NetworkRequest, { action: "create" | "update" }>;

export interface PlanInput {
  readonly request: WriteRequest;
  readonly network: OverlayNetwork;
  /** Ranges that no network may overlap, such as the virtual IP pools. */
  readonly reserved: readonly UsedRange[];
  /** The addresses and routes of the hosts, which a forced request may overlap. */
  readonly hostRanges: readonly UsedRange[];
  /** The DNS upstreams of the nodes, which automatically chosen ranges avoid. */
  readonly upstreams: readonly UsedRange[];
  /** The `network_pool` setting, which confines automatically chosen ranges. */
  readonly pool: readonly Prefix[];
  readonly lane?: Lane | undefined;
  /** The number of nodes that need a subnet. */
  readonly nodes: number;
  readonly tried: string;
}

/** Returns true if the change affects how Docker networks and containers on the overlay are set up. */
export function changesAccess(before: OverlaySpec | undefined, after: OverlaySpec | undefined): boolean {
  if (before === undefined || after === undefined) return false;
  if (after.gateway !== undefined && before.subnet !== after.subnet) return true;
  return !Bun.deepEquals(pickClosedKeys({ ...before, static: [] }), pickClosedKeys({ ...after, static: [] }));
}

/**
 * Builds an overlay's specification from a request. For each omitted option, uses the overlay's current value, a free
 * range or the default. Throws a NetError if the request cannot be satisfied.
 */
export function planOverlay(input: PlanInput): OverlaySpec {
  const { request, network, tried } = input;
  const nameProblem = overlayNameProblem(request.name);
  if (nameProblem !== undefined) throw new NetError("invalid", { tried, reason: `the name ${nameProblem}` });
  const before = network.overlays.find(({ name }) => name === request.name);
  if (before === undefined && DOCKER_LEASE_SUFFIX.test(request.name)) {
    throw new NetError("invalid", { tried, reason: "names that end with .docker or .docker6 are reserved" });
  }
  const access = planAccess(request, before, tried);
  const flat = readFlatOptions(request, before, tried);
  const [v4, v6] = ([4, 6] as const).map((family) =>
    planRange(
      input,
      family,
      before && overlayRange(before, family),
      access.closed === true,
      family === 4 ? flat : undefined,
    ),
  );
  if (v4 === undefined && v6 === undefined) {
    throw new NetError("invalid", {
      tried,
      reason: "the network has no address family, because IPv4 is disabled and IPv6 is not enabled",
      remedy: "add --ipv6",
    });
  }
  const keys = { ...access, ...(flat && completeFlatKeys(flat, v4?.subnet)) };
  const problem = findFlatProblem({ v4, v6, ...keys });
  if (problem !== undefined) throw new NetError("invalid", { tried, reason: problem.join(" ") });
  return {
    ...(v4 && { subnet: formatPrefix(v4.subnet), prefix: v4.nodeLength }),
    ...(v6 && { subnet6: formatPrefix(v6.subnet), prefix6: v6.nodeLength }),
    enabled: request.enabled ?? before?.enabled ?? true,
    ...(access.isolated && { isolated: true }),
    ...pickClosedKeys(keys),
  };
}

/**
 * A new network is closed unless the request makes it open or isolated. A request for one kind of network replaces the
 * previous kind, but only an empty `project` removes the project.
 */
function planAccess(request: WriteRequest, before: Overlay | undefined, tried: string): Access {
  const project = (request.project ?? before?.project) || undefined;
  const requested = request.closed ?? (request.internal === true || request.project ? true : undefined);
  const isolated = request.isolated ?? (requested === undefined && before?.isolated === true);
  const closed = requested ?? (!isolated && (before === undefined || before.closed === true));
  const internal = request.internal ?? (closed && before?.internal === true);
  const access = { isolated, ...pickClosedKeys({ closed, internal, project }) };
  const problem = findAccessProblem(access);
  if (problem === undefined) return access;
  const isInherited = problem[0] === "project" && request.project === undefined;
  throw new NetError("invalid", {
    tried,
    reason: problem.join(" "),
    ...(isInherited && { remedy: "add --no-project" }),
  });
}

function readFamilyOptions(request: WriteRequest, family: Family) {
  if (family === 6) return { text: request.subnet6, length: request.prefix6, isWanted: request.ipv6 };
  const isWanted = request.action === "create" ? (request.ipv4 ?? true) : undefined;
  return { text: request.subnet, length: request.prefix, isWanted };
}

function planRange(
  input: PlanInput,
  family: Family,
  before: OverlayRange | undefined,
  isClosed: boolean,
  flat: FlatKeys | undefined,
): OverlayRange | undefined {
  const { request, nodes, tried } = input;
  const { text, length, isWanted } = readFamilyOptions(request, family);
  const hasOptions = text !== undefined || length !== undefined;
  if (isWanted === false) {
    if (!hasOptions) return undefined;
    throw new NetError("invalid", {
      tried,
      reason: `IPv${family} is disabled, but the request has an IPv${family} subnet or prefix`,
    });
  }
  if (!hasOptions && (before !== undefined || isWanted === undefined)) return before;
  const nodeBits = Math.ceil(Math.log2(Math.max(4, nodes) * GROWTH_FACTOR));
  // A cluster can have hundreds of closed networks, so their IPv4 ranges are smaller if addresses are scarce.
  const isShared = isClosed && family === 4;
  const preferredBits = Math.max(MIN_NODE_BITS[family], nodeBits);
  const subnet =
    (text === undefined ? before?.subnet : parseSubnet(text, family, tried)) ??
    chooseSubnet(input, family, length ?? DEFAULT_NODE_PREFIX[family], [preferredBits, nodeBits], isShared);
  // If the range is small, give each node a smaller subnet than the default.
  const dynamic = flat?.dynamic === undefined ? subnet : parsePrefix(flat.dynamic);
  const blockBits = flat === undefined ? nodeBits : Math.ceil(Math.log2(Math.max(4, nodes) * FLAT_GROWTH_FACTOR));
  const prefixLength = Math.min(
    maxNodeLength(family, flat !== undefined),
    Math.max(DEFAULT_NODE_PREFIX[family], dynamic.length + blockBits),
  );
  const range = { subnet, nodeLength: length ?? before?.nodeLength ?? prefixLength };
  checkRange(input, range, flat && dynamic);
  return range;
}

function parseSubnet(text: string, family: Family, tried: string): Prefix {
  const subnet = tryParsePrefix(text);
  if (subnet?.ip.family !== family) {
    const remedy = "use a value such as --subnet 10.64.0.0/16 or --subnet6 fd02::/64";
    throw new NetError("invalid", { tried, reason: `${JSON.stringify(text)} is not an IPv${family} subnet`, remedy });
  }
  if (isNetwork(subnet)) return subnet;
  throw new NetError("invalid", {
    tried,
    reason: `${text} has host bits set`,
    remedy: `use ${formatPrefix(networkPrefix(subnet))}`,
  });
}

function chooseSubnet(
  { network, reserved, hostRanges, upstreams, pool, lane, tried }: PlanInput,
  family: Family,
  nodeLength: number,
  nodeBits: readonly [preferred: number, min: number],
  isShared: boolean,
): Prefix {
  const [preferred = 0, max = 0] = nodeBits.map((bits) => Math.min(nodeLength, addressBits(family)) - bits);
  const used = [...listNetworkRanges(network), ...reserved, ...hostRanges, ...upstreams];
  const subnet = isShared
    ? findSharedRange(preferred, max, used, pool, lane)
    : findFreeRange([preferred, max], used, family, pool, lane);
  if (subnet !== undefined) return subnet;
  if (pool.some(({ ip }) => ip.family === family)) {
    throw new NetError("exhausted", {
      tried,
      reason: `the network_pool setting has no free IPv${family} range of size /${max}`,
      remedy: "remove unused networks, extend the pool with `dcos-net config set network_pool`, or specify the subnet",
    });
  }
  const reason = `no free private IPv${family} range has room for a /${nodeLength} on each node`;
  throw new NetError("exhausted", { tried, reason, remedy: "specify the subnet, or a longer prefix" });
}

/** `dynamic` is set for a flat network. */
function checkRange(
  { request, network, reserved, hostRanges, nodes, tried }: PlanInput,
  range: OverlayRange,
  dynamic: Prefix | undefined,
): void {
  const [problem] = validateRange(range, dynamic !== undefined);
  if (problem !== undefined) throw new NetError("invalid", { tried, reason: `the range ${problem}` });
  const text = formatPrefix(range.subnet);
  const rejectOverlap = (usedRanges: readonly UsedRange[], remedy: string): void => {
    const conflict = usedRanges.find(({ prefix }) => overlaps(prefix, range.subnet));
    if (conflict !== undefined)
      throw new NetError("conflict", { tried, reason: `${text} overlaps ${conflict.by}`, remedy });
  };
  rejectOverlap([...listNetworkRanges(network, request.name), ...reserved], "choose another range");
  if (request.force !== true) rejectOverlap(hostRanges, "choose another range, or pass --force");
  const capacity = blockCount(dynamic ?? range.subnet, range.nodeLength);
  if (capacity >= BigInt(nodes)) return;
  const reason = `${formatPrefix(dynamic ?? range.subnet)} provides a /${range.nodeLength} for only ${capacity} of ${nodes} nodes`;
  throw new NetError("invalid", { tried, reason, remedy: "choose a wider range or a longer prefix" });
}
