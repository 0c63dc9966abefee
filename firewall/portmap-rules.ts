import { HOOKS } from "../kernel/packet-path/hooks.ts";
import { formatRule } from "../kernel/packet-path/rules/commands.ts";
import { externalSyntax } from "../kernel/packet-path/rules/external.ts";
import {
  type Address,
  DESTINATION,
  DESTINATION_PORT,
  DESTINATION_TYPE,
  destinationService,
  INPUT_LINK,
  IP_KEYWORD,
  PROTOCOL,
  SOURCE,
} from "../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, serviceType } from "../kernel/packet-path/rules/sets.ts";
import {
  dispatch,
  dnatByMap,
  drop,
  goto,
  hasAddress,
  hasStatus,
  is,
  isNot,
  leaveChain,
  masquerade,
  notInSet,
} from "../kernel/packet-path/rules/statements.ts";
import type { Rule } from "../kernel/packet-path/rules/syntax.ts";
import { type Family, formatIp, type Ip, networkPrefix, type Prefix, parseIp, parsePrefix } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { FirewallChain, FirewallElement, FirewallEntry, FirewallTable } from "./commands.ts";
import { digest, type Owner } from "./owner.ts";
import { prefixName } from "./prefix.ts";

const PORT = ["inet_proto", "inet_service"] as const;
const PACKET_PORT = [PROTOCOL, DESTINATION_PORT];
/** Looks up the port maps. */
export const TRANSLATE_CHAIN = "translate";

/** A host port that is forwarded to a container. */
export interface PortMapping {
  /** 1 … 65535. */
  readonly hostPort: number;
  readonly containerPort: number;
  readonly protocol: "tcp" | "udp" | "sctp";
  /** The host address to bind. Defaults to all addresses. `0.0.0.0` and `::` select all addresses of one family. */
  readonly hostIp?: Ip;
}

/**
 * Name prefixes of the two types of chains that map elements jump to: hairpin (source NAT) chains and condition chains.
 */
const HAIRPIN_PREFIX = "hairpin";
const CONDITION_PREFIX = "only";
const LOOPBACK = parsePrefix("127.0.0.0/8");

/**
 * The host port tables, by family. Packets to a local address are looked up by protocol and port in `conditions`
 * (rarely used), `bound` (one host address) and `ports` (any host address), in that order. `hairpins` selects packets
 * that also need SNAT because the container's reply would otherwise bypass the translation.
 */
export const HOST_PORTS: Readonly<Record<Family, FirewallTable>> = { 4: buildTable(4), 6: buildTable(6) };

function buildTable(family: Family): FirewallTable {
  const service = serviceType(family);
  const target = [ADDRESS_TYPE[family], "inet_service"] as const;
  return {
    family: IP_KEYWORD[family],
    name: "dcos_host_ports",
    sets: [
      { name: "ports", key: PORT, data: target },
      { name: "bound", key: service, data: target },
      { name: "hairpins", key: service, data: "verdict", requiredChainPrefix: HAIRPIN_PREFIX },
      { name: "conditions", key: PORT, data: "verdict", requiredChainPrefix: CONDITION_PREFIX },
      { name: "bound_conditions", key: service, data: "verdict", requiredChainPrefix: CONDITION_PREFIX },
      { name: "own", key: service, requiredChainPrefix: CONDITION_PREFIX },
    ],
    listChains: () => buildChains(family),
    describe: describePort,
  };
}

function buildChains(family: Family): ReturnType<FirewallTable["listChains"]> {
  const local = destinationService(family);
  const toHost = [is(DESTINATION_TYPE, "local"), goto("host_ports")];
  // The kernel never routes packets from ::1, so a translated client would wait instead of trying 127.0.0.1.
  const fromHost = family === 4 ? toHost : [isNot(DESTINATION[6], parseIp("::1")), ...toHost];
  // Prevents containers from using route_localnet to reach services on the host's 127.0.0.1 (CVE-2020-8558).
  const guard = [isNot(INPUT_LINK, "lo"), is(DESTINATION[4], LOOPBACK), drop];
  return [
    { name: TRANSLATE_CHAIN, rules: [[dnatByMap(family, local, "bound")], [dnatByMap(family, PACKET_PORT, "ports")]] },
    {
      name: "host_ports",
      rules: [[dispatch(local, "bound_conditions")], [dispatch(PACKET_PORT, "conditions")], [goto(TRANSLATE_CHAIN)]],
    },
    { name: "prerouting", hook: HOOKS.hostPorts.prerouting, rules: [toHost] },
    { name: "output", hook: HOOKS.hostPorts.output, rules: [fromHost] },
    { name: "postrouting", hook: HOOKS.hairpin.postrouting, rules: [[hasStatus("dnat"), dispatch(local, "hairpins")]] },
    ...(family === 4 ? [{ name: "guard", hook: HOOKS.loopbackGuard.prerouting, rules: [guard] }] : []),
  ];
}

function describePort({ set, key }: FirewallElement): string {
  const [port = "", protocol = "", address] = key.toReversed();
  if (!/^(ports|bound)/.test(set) || address === undefined) return `host port ${port}/${protocol}`;
  return `host port ${address.includes(":") ? `[${address}]` : address}:${port}/${protocol}`;
}

export interface HostPortsRequest {
  readonly owner: Owner;
  /** The container's addresses with prefix lengths. Ports are forwarded to the first address of each family. */
  readonly addresses: readonly Prefix[];
  readonly mappings: readonly PortMapping[];
  /**
   * Applies SNAT to connections from the container, its subnet and the host's loopback address. These connections fail
   * without SNAT.
   */
  readonly snat: boolean;
  /** Applies SNAT to all connections that arrive through host ports. */
  readonly masqAll: boolean;
  /** Additional nft matches that a packet must satisfy, by family. */
  readonly conditions: { readonly 4: string | undefined; readonly 6: string | undefined };
  /** Interfaces that a packet must not come from, unless the container itself sent the packet. */
  readonly excludeDevices: readonly string[];
}

/** Default NAT options for host ports. */
export const DEFAULT_NAT_OPTIONS = {
  snat: true,
  masqAll: false,
  conditions: { 4: undefined, 6: undefined },
  excludeDevices: [],
} satisfies Partial<HostPortsRequest>;

/** The forwarding destination for one address family. */
interface Target {
  readonly family: Family;
  readonly subnet: Prefix;
  readonly address: string;
  readonly hairpin: FirewallChain | undefined;
  readonly only: FirewallChain | undefined;
  readonly excludes: boolean;
}

/**
 * Returns one entry for each address family that has both a container address and a mapping. Throws `invalid` if two
 * mappings conflict.
 */
export function buildHostPortEntries(request: HostPortsRequest): FirewallEntry[] {
  const { owner, addresses, mappings } = request;
  return ([4, 6] as const).flatMap((family) => {
    const subnet = addresses.find(({ ip }) => ip.family === family);
    const wanted = mappings.filter(({ hostIp }) => hostIp === undefined || hostIp.family === family);
    if (subnet === undefined || wanted.length === 0) return [];
    const target = buildTarget(request, family, subnet);
    return {
      table: HOST_PORTS[family],
      owner,
      chains: [target.hairpin, target.only].filter((chain) => chain !== undefined),
      elements: deduplicate(wanted.flatMap((mapping) => buildMappingElements(target, mapping))),
      addresses: [target.address],
      conflicts: wanted.map(conflictingBinding),
    };
  });
}

function buildTarget(request: HostPortsRequest, family: Family, subnet: Prefix): Target {
  return {
    family,
    subnet,
    address: formatIp(subnet.ip),
    hairpin: buildHairpinChain(request, family, subnet),
    only: buildConditionChain(request, family),
    excludes: request.excludeDevices.length > 0,
  };
}

function buildMappingElements({ address, hairpin, only, excludes }: Target, mapping: PortMapping): FirewallElement[] {
  const port = portKey(mapping);
  const host = boundAddress(mapping);
  const key = host === undefined ? port : [host, ...port];
  const containerPort = String(mapping.containerPort);
  return [
    { set: host === undefined ? "ports" : "bound", key, data: [address, containerPort] },
    ...(hairpin === undefined
      ? []
      : [{ set: "hairpins", key: [address, mapping.protocol, containerPort], data: [`goto ${hairpin.name}`] }]),
    ...(only === undefined
      ? []
      : [{ set: host === undefined ? "conditions" : "bound_conditions", key, data: [`goto ${only.name}`] }]),
    ...(excludes ? [{ set: "own", key: [address, ...port], data: [] }] : []),
  ];
}

/** A port mapping as it is stored in a table. The addresses are canonical. */
export interface ForwardedPort {
  readonly protocol: PortMapping["protocol"];
  readonly host: number;
  /** Undefined for a wildcard binding. */
  readonly hostIp: string | undefined;
  readonly address: string;
  readonly container: number;
}

/** Returns undefined unless the element translates a host port. */
export function readForwardedPort({ set, key, data }: FirewallElement): ForwardedPort | undefined {
  if (set !== "ports" && set !== "bound") return undefined;
  const [port, protocol, hostIp] = key.toReversed();
  const [address, containerPort] = data;
  if (address === undefined || (protocol !== "tcp" && protocol !== "udp" && protocol !== "sctp")) return undefined;
  return { protocol, host: Number(port), hostIp, address, container: Number(containerPort) };
}

/** As with sockets, a wildcard binding conflicts with a specific binding of the same port. */
function conflictingBinding(mapping: PortMapping): FirewallEntry["conflicts"][number] {
  return { set: boundAddress(mapping) === undefined ? "bound" : "ports", suffix: portKey(mapping) };
}

function portKey({ protocol, hostPort }: PortMapping): string[] {
  return [protocol, String(hostPort)];
}

/** Returns undefined for a wildcard binding. */
function boundAddress({ hostIp }: PortMapping): string | undefined {
  return hostIp === undefined || hostIp.value === 0n ? undefined : formatIp(hostIp);
}

/**
 * Builds the chain that masquerades traffic from the container's subnet and from the host's IPv4 loopback addresses.
 * The entire subnet is included, because replies to neighboring containers would otherwise bypass NAT.
 */
function buildHairpinChain(
  { snat, masqAll }: HostPortsRequest,
  family: Family,
  subnet: Prefix,
): FirewallChain | undefined {
  if (!snat) return undefined;
  if (masqAll) return { name: `${HAIRPIN_PREFIX}_all-0`, rules: [[masquerade]] };
  const network = networkPrefix(subnet);
  const senders = family === 4 ? [LOOPBACK, network] : [network];
  return { name: `${HAIRPIN_PREFIX}_${prefixName(network)}`, rules: senders.map(buildHairpinRule) };
}

export function buildHairpinRule(sender: Address): Rule {
  return [hasAddress(SOURCE, sender), masquerade];
}

/** Builds the chain of conditions that packets must satisfy before DNAT. */
function buildConditionChain(
  { conditions, excludeDevices }: HostPortsRequest,
  family: Family,
): FirewallChain | undefined {
  const condition = conditions[family];
  if (condition === undefined && excludeDevices.length === 0) return undefined;
  const rules = [
    ...excludeDevices.map((device) => buildDeviceExclusion(family, device)),
    [...(condition === undefined ? [] : [externalSyntax(condition)]), goto(TRANSLATE_CHAIN)],
  ];
  return { name: `${CONDITION_PREFIX}-${digest(rules.map(formatRule).join())}`, rules };
}

export function buildDeviceExclusion(family: Family, device: string): Rule {
  return [is(INPUT_LINK, device), notInSet([SOURCE[family], ...PACKET_PORT], "own"), leaveChain];
}

/** Removes duplicates. For example, two host ports for one container port share a hairpin element. */
function deduplicate(elements: readonly FirewallElement[]): FirewallElement[] {
  const known = new Map<string, FirewallElement>();
  for (const element of elements) {
    const elementId = [element.set, ...element.key].join(" ");
    const first = known.get(elementId);
    if (first === undefined) known.set(elementId, element);
    else rejectConflictingMapping(first, element);
  }
  return [...known.values()];
}

function rejectConflictingMapping(first: FirewallElement, second: FirewallElement): void {
  if (first.data.join() === second.data.join()) return;
  throw new NetError("invalid", {
    tried: `map ${describePort(first)}`,
    reason: `the port is mapped to both container ports ${first.data[1]} and ${second.data[1]}`,
    remedy: "specify each host port only once",
  });
}
