import { formatIp, parseIp, tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { readDocument, syntaxForPath } from "../../lib/formats/document.ts";
import { DocumentError, formatTextPosition } from "../../lib/formats/encoding.ts";
import { isObject } from "../../lib/formats/object.ts";
import { type Endpoint, tryParseUpstream } from "../endpoint.ts";
import type { LabelMode } from "../label.ts";
import { parseName } from "../name.ts";

export type IpSource = "host" | "docker" | "mesos" | "netinfo";

/** The Mesos-DNS configuration. Key names and order match its /v1/config output. */
export interface MesosDnsConfig {
  readonly RefreshSeconds: number;
  readonly Port: number;
  readonly Timeout: number;
  readonly StateTimeoutSeconds: number;
  readonly ZkDetectionTimeout: number;
  readonly HttpPort: number;
  readonly TTL: number;
  readonly SRVRecordDefaultWeight: number;
  readonly SOASerial: number;
  readonly SOARefresh: number;
  readonly SOARetry: number;
  readonly SOAExpire: number;
  readonly SOAMinttl: number;
  readonly SOAMname: string;
  readonly SOARname: string;
  readonly Masters: readonly string[] | null;
  readonly ZoneResolvers: Readonly<Record<string, readonly string[]>>;
  readonly Resolvers: readonly string[];
  readonly IPSources: readonly IpSource[];
  readonly Zk: string;
  readonly Domain: string;
  readonly File: string;
  readonly Listener: string;
  readonly HTTPListener: string;
  readonly RecurseOn: boolean;
  readonly DnsOn: boolean;
  readonly HttpOn: boolean;
  readonly ExternalOn: boolean;
  readonly EnforceRFC952: boolean;
  readonly SetTruncateBit: boolean;
  readonly EnumerationOn: boolean;
  readonly MesosHTTPSOn: boolean;
  readonly CACertFile: string;
  readonly CertFile: string;
  readonly KeyFile: string;
  readonly MesosCredentials: { readonly Principal: string; readonly Secret: string };
  readonly IAMConfigFile: string;
  readonly MesosAuthentication: string;
}

/** Defaults from records/config.go in Mesos-DNS. */
const DEFAULTS: MesosDnsConfig = {
  RefreshSeconds: 60,
  Port: 53,
  Timeout: 5,
  StateTimeoutSeconds: 300,
  ZkDetectionTimeout: 30,
  HttpPort: 8123,
  TTL: 60,
  SRVRecordDefaultWeight: 1,
  SOASerial: 0,
  SOARefresh: 60,
  SOARetry: 600,
  SOAExpire: 86_400,
  SOAMinttl: 60,
  SOAMname: "ns1.mesos",
  SOARname: "root.ns1.mesos",
  Masters: null,
  ZoneResolvers: {},
  Resolvers: ["8.8.8.8"],
  IPSources: ["netinfo", "mesos", "host"],
  Zk: "",
  Domain: "mesos",
  File: "",
  Listener: "0.0.0.0",
  HTTPListener: "0.0.0.0",
  RecurseOn: true,
  DnsOn: true,
  HttpOn: true,
  ExternalOn: true,
  EnforceRFC952: false,
  SetTruncateBit: true,
  EnumerationOn: true,
  MesosHTTPSOn: false,
  CACertFile: "",
  CertFile: "",
  KeyFile: "",
  MesosCredentials: { Principal: "", Secret: "" },
  IAMConfigFile: "",
  MesosAuthentication: "",
};

/** Allowed ranges. Other numeric keys accept any unsigned 32-bit value. */
const BOUNDS: Readonly<Record<string, readonly [number, number]>> = {
  RefreshSeconds: [1, 86_400],
  Port: [1, 65_535],
  HttpPort: [1, 65_535],
  StateTimeoutSeconds: [1, 86_400],
  TTL: [0, 2 ** 31 - 1],
  SRVRecordDefaultWeight: [0, 65_535],
  Timeout: [0, 3600],
};

const SOURCES: readonly string[] = ["host", "docker", "mesos", "netinfo"];

/** Returns false if the file has left `IPSources` at its default. */
export function hasOwnIpSources({ IPSources }: MesosDnsConfig): boolean {
  return IPSources !== DEFAULTS.IPSources;
}

/**
 * Parses a configuration file. As in Mesos-DNS, keys are case-insensitive and unknown keys are ignored. `start` is the
 * default SOA serial, as Unix time in seconds. Throws a NetError `invalid` that lists every problem.
 */
export function readMesosDnsConfig(content: Uint8Array | string, file: string, start: number): MesosDnsConfig {
  const problems: string[] = [];
  const fileEntries = parseEntries(content, file, problems);
  const config = Object.fromEntries(
    Object.entries(DEFAULTS).map(([key, fallback]) => {
      const { value, positionOf } = fileEntries.get(key.toLowerCase()) ?? {};
      const accepted = value === undefined || value === null ? fallback : parseValue(key, value, fallback);
      if (accepted === undefined)
        problems.push(`${positionOf?.()}: ${key} has the invalid value ${JSON.stringify(value).slice(0, 100)}`);
      return [key, accepted ?? fallback];
    }),
  ) as unknown as MesosDnsConfig;
  if (problems.length === 0) problems.push(...validateConfig(config));
  if (problems.length > 0) {
    const remedy = "correct these settings; the Mesos-DNS documentation lists the valid values";
    throw new NetError("invalid", { tried: `use ${file}`, reason: problems.join("; "), remedy });
  }
  return {
    ...config,
    Domain: config.Domain.toLowerCase(),
    SOASerial: config.SOASerial === 0 ? start : config.SOASerial,
    SOAMname: toFqdn(config.SOAMname),
    SOARname: toFqdn(config.SOARname.replace("@", ".")),
    Timeout: config.Timeout === 0 ? 5 : config.Timeout,
  };
}

/** Returns the configuration with the secret redacted, for /v1/config. */
export function redactConfig(config: MesosDnsConfig): MesosDnsConfig {
  return { ...config, MesosCredentials: { Principal: config.MesosCredentials.Principal, Secret: "" } };
}

export function configuredLabelMode({ EnforceRFC952 }: MesosDnsConfig): LabelMode {
  return EnforceRFC952 ? "rfc952" : "rfc1123";
}

/** Returns true for a wildcard listener. As in Go, both an empty string and `::` include IPv4. */
export function listensOnAllAddresses({ Listener }: MesosDnsConfig): boolean {
  return ["", "::", "0.0.0.0"].includes(Listener);
}

/** Returns the DNS listen endpoints. */
export function getListenEndpoints(config: MesosDnsConfig): readonly Endpoint[] {
  const { Listener, Port: port } = config;
  const addresses = Listener === "" || Listener === "::" ? ["0.0.0.0", "::"] : [Listener];
  return addresses.map((address) => ({ ip: parseIp(address), port }));
}

/** Parses `10.0.0.1:5050`, `[fd01::1]:5050` or `master-1:5050`. Returns undefined for invalid input. */
export function parseHostPort(text: string): { readonly host: string; readonly port: number } | undefined {
  const [, ipv6Host, plainHost, digits] = /^(?:\[([^\]]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = ipv6Host ?? plainHost;
  const port = Number(digits);
  return host === undefined || port < 1 || port > 65_535 ? undefined : { host, port };
}

interface ConfigEntry {
  readonly value: unknown;
  readonly positionOf: () => string;
}

/** Returns the file's values by lowercase key. */
function parseEntries(content: Uint8Array | string, file: string, problems: string[]): Map<string, ConfigEntry> {
  try {
    const { value, positionOf } = readDocument(content, syntaxForPath(file));
    if (!isObject(value)) throw new DocumentError("the configuration is not a JSON object", positionOf(""));
    const entries = Object.entries(value).map(([key, each]): [string, ConfigEntry] => [
      key.toLowerCase(),
      { value: each, positionOf: () => formatTextPosition(positionOf(key)) },
    ]);
    return new Map(entries);
  } catch (error) {
    if (!(error instanceof DocumentError)) throw error;
    problems.push(error.message);
    return new Map();
  }
}

function parseValue(key: string, value: unknown, fallback: unknown): unknown {
  if (typeof fallback === "number") {
    const [min, max] = BOUNDS[key] ?? [0, 2 ** 32 - 1];
    const isInRange = typeof value === "number" && Number.isInteger(value) && value >= min && value <= max;
    return isInRange ? value : undefined;
  }
  if (key === "ZoneResolvers") return isObject(value) && Object.values(value).every(isStringArray) ? value : undefined;
  if (key === "MesosCredentials") return parseCredentials(value);
  if (Array.isArray(fallback) || key === "Masters") return isStringArray(value) ? value : undefined;
  return typeof value === typeof fallback ? value : undefined;
}

function parseCredentials(value: unknown): MesosDnsConfig["MesosCredentials"] | undefined {
  if (!isObject(value)) return undefined;
  const readField = (name: string): unknown =>
    Object.entries(value).find(([key]) => key.toLowerCase() === name)?.[1] ?? "";
  const [principal, secret] = [readField("principal"), readField("secret")];
  if (typeof principal !== "string" || typeof secret !== "string") return undefined;
  return { Principal: principal, Secret: secret };
}

function isStringArray(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((each) => typeof each === "string");
}

/** Checks constraints beyond the type and range of each value. */
function validateConfig(config: MesosDnsConfig): string[] {
  const { Masters, Zk, Domain, Resolvers, IPSources, DnsOn, HttpOn, ExternalOn, ZoneResolvers } = config;
  const problems: string[] = [];
  const check = (isValid: boolean, problem: string): void => {
    if (!isValid) problems.push(problem);
  };
  check(Zk !== "" || (Masters ?? []).length > 0, "neither Zk nor Masters is given");
  for (const master of Masters ?? [])
    check(parseHostPort(master) !== undefined, `the entry ${master} in Masters is not <host>:<port>`);
  check(isUnique((Masters ?? []).map(normalizeMaster)), "Masters contains a duplicate");
  check(
    /^[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)*$/.test(Domain) && parseName(Domain) !== undefined,
    `Domain ${Domain} is invalid`,
  );
  // Mesos-DNS ignores resolvers when ExternalOn is false, so existing files may contain invalid ones.
  const resolvers = ExternalOn ? [...Resolvers, ...Object.values(ZoneResolvers).flat()] : [];
  for (const resolver of resolvers)
    check(tryParseUpstream(resolver) !== undefined, `resolver ${JSON.stringify(resolver)} is not an IP address`);
  check(!ExternalOn || isUnique(Resolvers), "Resolvers contains a duplicate");
  check(IPSources.length > 0 && isUnique(IPSources), "IPSources is empty or contains a duplicate");
  for (const source of IPSources) check(SOURCES.includes(source), `IPSources contains the unknown source ${source}`);
  check(DnsOn || HttpOn, "both DnsOn and HttpOn are false");
  for (const [zone, list] of Object.entries(ExternalOn ? ZoneResolvers : {})) {
    check(parseName(zone) !== undefined && list.length > 0, `ZoneResolvers has no resolver for ${zone}`);
    check(zone.toLowerCase() !== Domain.toLowerCase(), `ZoneResolvers must not contain the Mesos domain ${zone}`);
  }
  for (const address of [config.Listener, config.HTTPListener])
    check(address === "" || tryParseIp(address) !== undefined, `${address} is not a valid listen address`);
  check(
    ["", "basic"].includes(config.MesosAuthentication),
    `MesosAuthentication ${config.MesosAuthentication} is unknown`,
  );
  return problems;
}

function isUnique(list: readonly string[]): boolean {
  return new Set(list).size === list.length;
}

function normalizeMaster(master: string): string {
  const { host, port } = parseHostPort(master) ?? { host: master, port: 0 };
  const ip = tryParseIp(host);
  return `${ip === undefined ? host.toLowerCase() : formatIp(ip)} ${port}`;
}

function toFqdn(name: string): string {
  return `${name.toLowerCase().replace(/\.+$/, "")}.`;
}
