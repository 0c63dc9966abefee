import { type Ip, networkPrefix, type Prefix } from "../lib/address.ts";
import {
  asFlag,
  asInteger,
  asIp,
  asMac,
  asObject,
  asPrefix,
  asText,
  type ConfigObject,
  child,
  optional,
  readList,
  required,
  unexpectedValueError,
} from "../lib/formats/go-json.ts";
import type { Parser } from "../lib/formats/shape.ts";

/** One element of IPv4Data or IPv6Data. */
export interface PoolData {
  readonly pool: Prefix;
  readonly gateway: Ip | undefined;
  readonly aux: readonly Ip[];
  /** The IPAM address space that contains the pool. */
  readonly addressSpace: string | undefined;
}

export interface CreateNetworkRequest {
  readonly network: string;
  readonly options: ConfigObject;
  readonly pools: readonly PoolData[];
}

export interface EndpointRequest {
  readonly network: string;
  readonly endpoint: string;
}

export interface CreateEndpointRequest extends EndpointRequest {
  readonly addresses: readonly Prefix[];
  /** If undefined, the driver chooses the MAC address. */
  readonly mac: string | undefined;
}

/** A host port requested with `docker run -p`. */
export interface PortRequest {
  readonly protocol: "tcp" | "udp" | "sctp";
  readonly containerPort: number;
  readonly hostIp: Ip | undefined;
  /** Start of the allowed range. 0 lets the driver choose. */
  readonly hostPort: number;
  /** End of the allowed range, inclusive. */
  readonly hostPortEnd: number;
}

export interface RequestPoolRequest {
  readonly overlay: string | undefined;
  readonly pool: Prefix | undefined;
  readonly subPool: Prefix | undefined;
  readonly v6: boolean;
}

export interface RequestAddressRequest {
  readonly poolId: string;
  readonly address: Ip | undefined;
  /** The address is for the network's gateway, not for a container. */
  readonly forGateway: boolean;
  /** The container name. Sent only by Docker versions after 28. */
  readonly name: string | undefined;
}

const PORT_MAP = "com.docker.network.portmap";
const EXPOSED_PORTS = "com.docker.network.endpoint.exposedports";
const ENDPOINT_NAME = "com.docker.network.endpoint.name";
const PROTOCOLS: Readonly<Record<number, PortRequest["protocol"]>> = { 6: "tcp", 17: "udp", 132: "sctp" };
/** Maximum pool ID length in characters. */
const POOL_ID_LIMIT = 300;

/** IDs are validated strictly because they become file names. */
const asId: Parser<string> = (value, at) => {
  const id = asText(value, at);
  if (!/^[0-9a-f]{64}$/.test(id)) throw unexpectedValueError(value, at, "an id of 64 hexadecimal digits");
  return id;
};
const asIdentity: Parser<string> = (value, at) => {
  const identity = asText(value, at);
  if (/^[\w.:/@-]{1,128}$/.test(identity)) return identity;
  throw unexpectedValueError(value, at, "1 to 128 letters, digits and characters from _.:/@-");
};
const asPath: Parser<string> = (value, at) => {
  const path = asText(value, at);
  if (!/^\/[^\0]{1,4095}$/.test(path)) throw unexpectedValueError(value, at, "an absolute path");
  return path;
};
const asPort = asInteger(0, 65535);
const asPoolId: Parser<string> = (value, at) => {
  const id = asText(value, at);
  if (id.length > POOL_ID_LIMIT) throw unexpectedValueError(value, at, `at most ${POOL_ID_LIMIT} characters`);
  return id;
};

/**
 * The following functions parse remote driver requests (see Docker's daemon/libnetwork/drivers/remote/api and
 * ipams/remote/api). Each throws `invalid` with the name of the offending field.
 */
export function readNetworkId(body: ConfigObject): string {
  return required(body, "NetworkID", asId);
}

export function readEndpointRequest(body: ConfigObject): EndpointRequest {
  return { network: readNetworkId(body), endpoint: required(body, "EndpointID", asId) };
}

export function readCreateNetwork(body: ConfigObject): CreateNetworkRequest {
  const pools = [...readList(body, "IPv4Data", asPoolData(4)), ...readList(body, "IPv6Data", asPoolData(6))];
  return { network: readNetworkId(body), options: child(body, "Options"), pools };
}

export function readCreateEndpoint(body: ConfigObject): CreateEndpointRequest {
  const link = child(body, "Interface");
  const addresses = [optional(link, "Address", asFamily(4)), optional(link, "AddressIPv6", asFamily(6))];
  return {
    ...readEndpointRequest(body),
    addresses: addresses.filter((address) => address !== undefined),
    mac: optional(link, "MacAddress", asMac),
  };
}

/** The description of a container without ports. */
export const NO_IDENTITY = "ports ";

/**
 * Returns the best available description of the container in CreateEndpoint that stays the same after a restart. Docker
 * sends neither the container's ID nor its name, and on an internal network it also omits the ports.
 */
export function readContainerIdentity(body: ConfigObject): string {
  const options = child(body, "Options");
  const identity = optional(options, "identity", asIdentity);
  if (identity !== undefined) return `identity ${identity}`;
  const mac = optional(child(body, "Interface"), "MacAddress", asMac);
  if (mac !== undefined) return `mac ${mac}`;
  const ports = [EXPOSED_PORTS, PORT_MAP].flatMap((key) => readList(options, key, (port) => JSON.stringify(port)));
  return `${NO_IDENTITY}${ports.sort().join()}`;
}

/** Returns the path of the container's network namespace from Join. */
export function readSandbox(body: ConfigObject): string | undefined {
  return optional(body, "SandboxKey", asPath);
}

/** The host ports among the options of CreateEndpoint, Join or ProgramExternalConnectivity. */
export function readPortRequests(body: ConfigObject): readonly PortRequest[] {
  return readList(child(body, "Options"), PORT_MAP, asPortRequest);
}

/** Returns true if the container in Join exposes a port. Docker also counts published ports as exposed. */
export function hasExposedPorts(body: ConfigObject): boolean {
  return readList(child(body, "Options"), EXPOSED_PORTS, (port) => port).length > 0;
}

export function readRequestPool(body: ConfigObject): RequestPoolRequest {
  const v6 = optional(body, "V6", asFlag) ?? false;
  const family = v6 ? 6 : 4;
  return {
    overlay: optional(child(body, "Options"), "overlay", asText),
    pool: optional(body, "Pool", asFamily(family)),
    subPool: optional(body, "SubPool", asFamily(family)),
    v6,
  };
}

export function readPoolId(body: ConfigObject): string {
  return required(body, "PoolID", asPoolId);
}

export function readRequestAddress(body: ConfigObject): RequestAddressRequest {
  const options = child(body, "Options");
  return {
    poolId: readPoolId(body),
    address: optional(body, "Address", asIp),
    forGateway: optional(options, "RequestAddressType", asText) === "com.docker.network.gateway",
    name: optional(options, ENDPOINT_NAME, asText),
  };
}

export function readReleaseAddress(body: ConfigObject): { readonly poolId: string; readonly address: Ip } {
  return { poolId: readPoolId(body), address: required(body, "Address", asIp) };
}

function asFamily(family: 4 | 6): Parser<Prefix> {
  return (value, at) => {
    const prefix = asPrefix(value, at);
    if (prefix.ip.family !== family) throw unexpectedValueError(value, at, `an IPv${family} address`);
    return prefix;
  };
}

function asPoolData(family: 4 | 6): Parser<PoolData> {
  return (value, at) => {
    const data = asObject(value, at);
    const aux = child(data, "AuxAddresses");
    const pool = required(data, "Pool", asFamily(family));
    const gateway = optional(data, "Gateway", asFamily(family));
    return {
      // If the IPAM driver returned a /0 placeholder, recover the real pool from the gateway.
      pool: pool.length === 0 && gateway !== undefined ? networkPrefix(gateway) : pool,
      gateway: gateway?.ip,
      addressSpace: optional(data, "AddressSpace", asText),
      aux: Object.keys(aux.fields).map((name) => required(aux, name, asFamily(family)).ip),
    };
  };
}

const asPortRequest: Parser<PortRequest> = (value, at) => {
  const port = asObject(value, at);
  const number = required(port, "Proto", asInteger(0, 255));
  const protocol = PROTOCOLS[number];
  if (protocol === undefined)
    throw unexpectedValueError(number, `${at}.Proto`, "6 for TCP, 17 for UDP or 132 for SCTP");
  const containerPort = required(port, "Port", asInteger(1, 65535));
  const hostPort = optional(port, "HostPort", asPort) ?? 0;
  const hostPortEnd = Math.max(optional(port, "HostPortEnd", asPort) ?? hostPort, hostPort);
  return { protocol, containerPort, hostIp: optional(port, "HostIP", asIp), hostPort, hostPortEnd };
};
