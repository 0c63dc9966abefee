import { formatIp, formatPrefix, type Ip, type Prefix } from "../lib/address.ts";
import { CNI_ERROR, CniError } from "./error.ts";
import { type CniVersion, isAtLeast } from "./version.ts";

/** An ADD result in the CNI 1.1.0 format, a superset of all older formats. */
export interface Result {
  readonly interfaces: readonly ResultInterface[];
  readonly ips: readonly ResultIp[];
  readonly routes: readonly ResultRoute[];
  readonly dns: ResultDns;
}

/** An interface that ADD created or moved. */
export interface ResultInterface {
  readonly name: string;
  readonly mac?: string | undefined;
  /** Bytes. */
  readonly mtu?: number | undefined;
  /** CNI_NETNS for an interface inside the container; absent for an interface on the host. */
  readonly sandbox?: string | undefined;
  readonly socketPath?: string | undefined;
  readonly pciID?: string | undefined;
}

/** An address assigned to the container. */
export interface ResultIp {
  /** Address with the prefix length of its subnet. */
  readonly address: Prefix;
  readonly gateway?: Ip | undefined;
  /** Index into `interfaces`; absent in results of IPAM plugins. */
  readonly interface?: number | undefined;
}

/** A route set in the container. */
export interface ResultRoute {
  readonly dst: Prefix;
  readonly gw?: Ip | undefined;
  /** Bytes. */
  readonly mtu?: number | undefined;
  /** Bytes. */
  readonly advmss?: number | undefined;
  readonly priority?: number | undefined;
  readonly table?: number | undefined;
  /** The rtnetlink scope: 0 global, 253 link, 254 host. */
  readonly scope?: number | undefined;
}

/** The container's DNS settings, as defined in resolv.conf(5). */
export interface ResultDns {
  readonly nameservers?: readonly string[] | undefined;
  readonly domain?: string | undefined;
  readonly search?: readonly string[] | undefined;
  readonly options?: readonly string[] | undefined;
}

export const EMPTY_RESULT: Result = { interfaces: [], ips: [], routes: [], dns: {} };

/**
 * Throws code 7 if `version` cannot represent the result: formats before 0.3.0 require an address. Call this before
 * modifying the kernel. The reference plugins detect the problem only after creating the interface.
 */
export function checkConvertible(version: CniVersion, ips: readonly unknown[]): void {
  if (ips.length > 0 || isAtLeast(version, "0.3.0")) return;
  throw new CniError(
    CNI_ERROR.invalidConfig,
    "cannot convert: no valid IP addresses",
    `results of version ${version} need an address; specify an ipam section or a cniVersion of at least 0.3.0`,
  );
}

/**
 * Serializes a result for `version` like the reference plugins, with four-space indentation and no final newline.
 * Versions up to 0.2.0 keep only the first address of each family and that family's routes. Throws under the same
 * conditions as {@link checkConvertible}.
 */
export function formatResult(result: Result, version: CniVersion): string {
  checkConvertible(version, result.ips);
  const document = isAtLeast(version, "0.3.0") ? toListFormat(result, version) : toPerFamilyFormat(result, version);
  return JSON.stringify(document, null, 4);
}

/** Builds the result format of specification 0.3.0 and later. Members that are undefined are not printed. */
function toListFormat(result: Result, version: CniVersion): object {
  const extended = isAtLeast(version, "1.1.0");
  const legacy = !isAtLeast(version, "1.0.0");
  return {
    cniVersion: version,
    interfaces: nonEmpty(result.interfaces.map((link) => formatInterface(link, extended))),
    ips: nonEmpty(result.ips.map((ip) => formatAddress(ip, legacy))),
    routes: nonEmpty(result.routes.map(formatRoute)),
    dns: formatDns(result.dns, legacy),
  };
}

function formatInterface(link: ResultInterface, extended: boolean): object {
  const { name, mac, mtu, sandbox, socketPath, pciID } = link;
  return extended ? { name, mac, mtu, sandbox, socketPath, pciID } : { name, mac, sandbox };
}

function formatAddress({ address, gateway, interface: index }: ResultIp, legacy: boolean): object {
  const version = legacy ? String(address.ip.family) : undefined;
  return { version, interface: index, address: formatPrefix(address), gateway: gateway && formatIp(gateway) };
}

function formatRoute({ dst, gw, mtu, advmss, priority, table, scope }: ResultRoute): object {
  return { dst: formatPrefix(dst), gw: gw && formatIp(gw), mtu, advmss, priority, table, scope };
}

/** Builds the result format of specifications 0.1.0 and 0.2.0, which differ only in the version that is printed. */
function toPerFamilyFormat(result: Result, version: CniVersion): object {
  return {
    cniVersion: version,
    ip4: formatFamily(result, 4),
    ip6: formatFamily(result, 6),
    dns: formatDns(result.dns, true),
  };
}

function formatFamily(result: Result, family: 4 | 6): object | undefined {
  const ip = result.ips.find(({ address }) => address.ip.family === family);
  if (ip === undefined) return undefined;
  const routes = result.routes.filter(({ dst }) => dst.ip.family === family);
  return {
    ip: formatPrefix(ip.address),
    gateway: ip.gateway && formatIp(ip.gateway),
    routes: nonEmpty(routes.map(({ dst, gw }) => formatRoute({ dst, gw }))),
  };
}

/** Versions up to 0.4.0 require `dns` even if it is empty. Later versions omit it in that case. */
function formatDns(
  { nameservers = [], domain, search = [], options = [] }: ResultDns,
  includeEmpty: boolean,
): object | undefined {
  const lists = [nameservers, search, options];
  if (!includeEmpty && domain === undefined && lists.every((list) => list.length === 0)) return undefined;
  return { nameservers: nonEmpty(nameservers), domain, search: nonEmpty(search), options: nonEmpty(options) };
}

function nonEmpty<T>(list: readonly T[]): readonly T[] | undefined {
  return list.length === 0 ? undefined : list;
}
