import {
  contains,
  type Family,
  firstAddress,
  formatIp,
  formatPrefix,
  lastAddress,
  offsetIp,
  type Prefix,
  parsePrefix,
  prefixSize,
} from "../../lib/address.ts";
import { type DCOS_NETWORK, DEFAULT_NETWORK, parseOverlayNetwork } from "../allocation/network.ts";
import type { Cluster, ClusterNode, NodeSubnets, Overlay, OverlayRange, Vtep } from "./cluster.ts";
import { MAX_MTU, MIN_MTU } from "./mtu.ts";
import { type Definition, listOverlayRanges, readOui, readOverlays, readPool } from "./network-keys.ts";
import { invalidConfigError, type Problem, readObject, Section } from "./section.ts";
import {
  blockCount,
  findOverlaps,
  findOverlayContaining,
  type NamedPrefix,
  nthBlock,
  overlayRange,
  vtepMac,
} from "./subnet.ts";

const MAX_NODES = 65_536;

const FILE_KEYS = [
  "vtep_subnet",
  "vtep_subnet6",
  "vtep_mac_oui",
  "vtep_mtu",
  "overlay_mtu",
  "vni",
  "port",
  "overlays",
  "nodes",
] as const;
const NODE_KEYS = ["name", "address", "address6", "index", "subnets", "subnets6", "path_mtu"] as const;

const DEFAULTS = { oui: "70:b3:d5", vni: 1024, port: 64_000 } as const;

/** The ranges for the keys that a file omits. */
type Ranges = typeof DEFAULT_NETWORK | typeof DCOS_NETWORK;

interface TunnelPool {
  readonly v4: Prefix;
  readonly v6: Prefix;
  readonly oui: string;
}

/**
 * Parses a nodes file (see docs/reference/networks.md) as JSON or YAML, depending on its extension.
 * As in DC/OS, the node with index n gets tunnel endpoint n + 1 and subnet n of each overlay. Nodes without `index` get
 * the lowest free index, in file order. `subnets` and `subnets6` override individual subnets. Every node derives the
 * same result from the same file.
 * Any error rejects the whole file with a NetError `invalid` that lists all invalid keys.
 */
export function parseNodesFile(
  content: Uint8Array | string,
  source = "nodes file",
  ranges: Ranges = DEFAULT_NETWORK,
): Cluster {
  const problems: Problem[] = [];
  const parsed = readObject(content, source);
  const file = new Section("", parsed.values, problems);
  file.allow(FILE_KEYS);
  const pool = readTunnelPool(file, ranges);
  const definitions = readOverlays(file) ?? defaultOverlays(ranges);
  // The nodes of a static cluster do not learn where a static address is in use.
  for (const { key, overlay } of definitions) {
    if (overlay.gateway !== undefined) file.problem(`${key}.gateway`, "is not supported in a static cluster");
  }
  problems.push(...findOverlaps(listAddressRanges(pool, definitions)));
  const overlays = definitions.map(({ overlay }) => overlay).filter(({ enabled }) => enabled);
  file.required("nodes");
  const sections = file.sections("nodes", MAX_NODES) ?? [];
  checkOverlayKeys(sections, definitions);
  const nodes = readNodes(sections, pool, overlays);
  const cluster: Cluster = {
    vni: file.integer("vni", 1, 0xffffff) ?? DEFAULTS.vni,
    port: file.integer("port", 1, 0xffff) ?? DEFAULTS.port,
    overlayMtu: file.integer("overlay_mtu", MIN_MTU, MAX_MTU),
    vtepMtu: file.integer("vtep_mtu", MIN_MTU, MAX_MTU),
    overlays,
    nodes,
  };
  if (problems.length > 0) throw invalidConfigError(source, problems, parsed);
  return cluster;
}

function readTunnelPool(file: Section, ranges: Ranges): TunnelPool {
  return {
    v4: readPool(file, "vtep_subnet", 4) ?? parsePrefix(ranges.vtep_subnet),
    v6: readPool(file, "vtep_subnet6", 6) ?? parsePrefix(ranges.vtep_subnet6),
    oui: readOui(file) ?? DEFAULTS.oui,
  };
}

function defaultOverlays(ranges: Ranges): Definition[] {
  return parseOverlayNetwork(ranges).overlays.map((overlay) => ({ key: `default overlay ${overlay.name}`, overlay }));
}

/** Returns all address ranges. Includes disabled overlays, so that enabling an overlay cannot cause an overlap. */
function listAddressRanges(pool: TunnelPool, definitions: readonly Definition[]): NamedPrefix[] {
  return [
    { key: "vtep_subnet", prefix: pool.v4 },
    { key: "vtep_subnet6", prefix: pool.v6 },
    ...listOverlayRanges(definitions),
  ];
}

function readNodes(sections: readonly Section[], pool: TunnelPool, overlays: readonly Overlay[]): ClusterNode[] {
  const indices = assignIndices(sections);
  const unique = new DuplicateChecker();
  for (const section of sections) section.allow(NODE_KEYS);
  const subnets = overlays.map((overlay) => assignSubnets(sections, indices, overlay));
  const nodes: ClusterNode[] = [];
  for (const [position, section] of sections.entries()) {
    const identity = readIdentity(section, unique, pool, overlays);
    const vtep = vtepAt(section, pool, indices[position] ?? 0);
    const own = new Map<string, NodeSubnets>();
    for (const [number, overlay] of overlays.entries()) {
      own.set(overlay.name, subnets[number]?.[position] ?? { v4: undefined, v6: undefined });
    }
    if (identity !== undefined && vtep !== undefined) nodes.push({ ...identity, vtep, subnets: own });
  }
  return nodes;
}

/** Reports duplicate values along with the key that first used them. */
class DuplicateChecker {
  readonly #users = new Map<string, string>();

  claim(section: Section, key: string, value: string): void {
    const user = this.#users.get(value);
    if (user === undefined) this.#users.set(value, section.path(key));
    else section.problem(key, `${value} is already used by ${user}`);
  }
}

type Identity = Pick<ClusterNode, "name" | "address" | "address6" | "pathMtu">;

function readIdentity(
  section: Section,
  unique: DuplicateChecker,
  pool: TunnelPool,
  overlays: readonly Overlay[],
): Identity | undefined {
  section.required("name");
  section.required("address");
  const name = section.text("name");
  if (name !== undefined) {
    if (!/^[A-Za-z0-9][A-Za-z0-9_.-]{0,252}$/.test(name)) {
      section.problem("name", "must be 1 to 253 letters, digits, '_', '.' or '-' and start with a letter or digit");
    }
    unique.claim(section, "name", name);
  }
  const address = section.ip("address", section.text("address")?.includes(":") === true ? 6 : 4);
  const address6 = section.ip("address6", 6);
  for (const [key, ip] of [
    ["address", address],
    ["address6", address6],
  ] as const) {
    if (ip === undefined) continue;
    unique.claim(section, key, formatIp(ip));
    const overlay = findOverlayContaining(overlays, ip);
    if (overlay !== undefined) section.problem(key, `${formatIp(ip)} lies inside overlay ${overlay.name}`);
    if (contains(pool.v4, ip) || contains(pool.v6, ip))
      section.problem(key, `${formatIp(ip)} lies inside the vtep subnet`);
  }
  const pathMtu = section.integer("path_mtu", MIN_MTU, MAX_MTU);
  return name === undefined || address === undefined ? undefined : { name, address, address6, pathMtu };
}

/** Assigns explicit indices first. Each remaining node then gets the lowest free index, in file order. */
function assignIndices(sections: readonly Section[]): number[] {
  const owners = new Map<number, Section>();
  const explicit = sections.map((section) => section.integer("index", 0, 0xffffff));
  for (const [position, section] of sections.entries()) {
    const index = explicit[position];
    if (index === undefined) continue;
    const owner = owners.get(index);
    if (owner === undefined) owners.set(index, section);
    else section.problem("index", `${index} is already used by ${owner.path("index")}`);
  }
  let next = 0;
  return explicit.map((index) => {
    if (index !== undefined) return index;
    while (owners.has(next)) next += 1;
    next += 1;
    return next - 1;
  });
}

function vtepAt(section: Section, pool: TunnelPool, index: number): Vtep | undefined {
  const ip = offsetIp(firstAddress(pool.v4), index + 1);
  const ip6 = offsetIp(firstAddress(pool.v6), index + 1);
  // The last address of an IPv4 subnet is its broadcast address.
  if (ip === undefined || ip.value >= lastAddress(pool.v4).value) {
    return section.problem("index", `${index} is past the last endpoint of vtep_subnet ${formatPrefix(pool.v4)}`);
  }
  if (ip6 === undefined || BigInt(index) + 1n >= prefixSize(pool.v6)) {
    return section.problem("index", `${index} is past the last endpoint of vtep_subnet6 ${formatPrefix(pool.v6)}`);
  }
  return {
    ip: { ip, length: pool.v4.length },
    ip6: { ip: ip6, length: pool.v6.length },
    mac: vtepMac(pool.oui, ip),
  };
}

/** Returns each node's subnets in one overlay, in file order. */
function assignSubnets(sections: readonly Section[], indices: readonly number[], overlay: Overlay): NodeSubnets[] {
  const v4 = assignFamily(sections, indices, overlay, 4);
  const v6 = assignFamily(sections, indices, overlay, 6);
  return sections.map((_, position) => ({ v4: v4[position], v6: v6[position] }));
}

function assignFamily(
  sections: readonly Section[],
  indices: readonly number[],
  overlay: Overlay,
  family: Family,
): (Prefix | undefined)[] {
  const range = overlayRange(overlay, family);
  if (range === undefined) return [];
  const key = subnetsKey(family);
  const owners = new Map<string, Section>();
  return sections.map((section, position) => {
    const fixed = section.has(key) ? readExplicitSubnet(section, key, overlay.name, range) : undefined;
    const subnet = fixed ?? nthBlock(range.subnet, range.nodeLength, indices[position] ?? 0);
    if (subnet === undefined) {
      const count = blockCount(range.subnet, range.nodeLength);
      return section.problem(
        "index",
        `${indices[position]} is past the last of ${count} subnets of overlay ${overlay.name}`,
      );
    }
    const id = subnet.ip.value.toString(16);
    const owner = owners.get(id);
    if (owner !== undefined) {
      const where = `is already used by ${owner.where}: change ${key}.${overlay.name} or index on one of the nodes`;
      return section.problem(`${key}.${overlay.name}`, `${formatPrefix(subnet)} ${where}`);
    }
    owners.set(id, section);
    return subnet;
  });
}

function readExplicitSubnet(section: Section, key: string, overlay: string, range: OverlayRange): Prefix | undefined {
  const fixed = section.section(key);
  const subnet = fixed?.network(overlay, range.subnet.ip.family);
  if (fixed === undefined || subnet === undefined) return undefined;
  if (subnet.length !== range.nodeLength || !contains(range.subnet, subnet.ip)) {
    const wanted = `a /${range.nodeLength} of ${formatPrefix(range.subnet)}`;
    return fixed.problem(overlay, `must be ${wanted}, not ${formatPrefix(subnet)}`);
  }
  return subnet;
}

/**
 * Checks that `subnets` and `subnets6` name only overlays of that family. Accepts disabled overlays, so that disabling
 * an overlay needs no other edit.
 */
function checkOverlayKeys(sections: readonly Section[], definitions: readonly Definition[]): void {
  for (const family of [4, 6] as const) {
    const names = definitions.filter(({ overlay }) => overlayRange(overlay, family) !== undefined);
    for (const section of sections) {
      const key = subnetsKey(family);
      if (section.has(key)) section.section(key)?.allow(names.map(({ overlay }) => overlay.name));
    }
  }
}

function subnetsKey(family: Family): string {
  return family === 4 ? "subnets" : "subnets6";
}
