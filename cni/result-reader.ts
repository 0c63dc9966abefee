import {
  asInteger,
  asIp,
  asObject,
  asPrefix,
  asText,
  type ConfigObject,
  optional,
  readList,
  required,
} from "../lib/formats/go-json.ts";
import type { Parser } from "../lib/formats/shape.ts";
import { CNI_ERROR, CniError } from "./error.ts";
import type { Result, ResultInterface, ResultIp, ResultRoute } from "./result.ts";
import { asDns } from "./result-dns.ts";
import { CNI_VERSIONS, type CniVersion, isAtLeast } from "./version.ts";

const UINT32_MAX = 0xffffffff;

/**
 * Returns `prevResult`, if present. Accepts any released version, whereas the reference plugins require a result format
 * that matches the configuration's version. Throws code 7 if the result is invalid.
 */
export function readPrevResult(config: ConfigObject, version: CniVersion): Result | undefined {
  try {
    return optional(config, "prevResult", (value, at) => readResult(asObject(value, at), version));
  } catch (error) {
    const details = error instanceof Error ? error.message : undefined;
    throw new CniError(CNI_ERROR.invalidConfig, "could not parse prevResult", details);
  }
}

/**
 * Parses a result of any version. A result without `cniVersion` is read as version `assumed`. Lists may be missing or
 * null. Unknown keys and out-of-range interface indexes (some runtimes send −1) are ignored. Throws `invalid`.
 */
export function readResult(document: ConfigObject, assumed: CniVersion): Result {
  const version = optional(document, "cniVersion", asVersion) ?? assumed;
  const dns = optional(document, "dns", asDns) ?? {};
  if (!isAtLeast(version, "0.3.0")) return { ...readFamilies(document), dns };
  const interfaces = readList(document, "interfaces", asInterface);
  const ips = readList(document, "ips", asAddress(interfaces.length));
  return { interfaces, ips, routes: readList(document, "routes", asRoute), dns };
}

function readFamilies(document: ConfigObject): Omit<Result, "dns"> {
  const families = [optional(document, "ip4", asObject), optional(document, "ip6", asObject)];
  const present = families.filter((family) => family !== undefined);
  return {
    interfaces: [],
    ips: present.map((family) => ({
      address: required(family, "ip", asPrefix),
      gateway: optional(family, "gateway", asIp),
    })),
    routes: present.flatMap((family) => readList(family, "routes", asRoute)),
  };
}

const asVersion: Parser<CniVersion> = (value, at) => {
  const text = asText(value, at);
  const version = CNI_VERSIONS.find((candidate) => candidate === text);
  if (version !== undefined) return version;
  throw new CniError(
    CNI_ERROR.decoding,
    `${at} is ${JSON.stringify(text.slice(0, 100))}, which is not a released version`,
  );
};

const asSize = asInteger(0, UINT32_MAX);

const asInterface: Parser<ResultInterface> = (value, at) => {
  const link = asObject(value, at);
  return {
    name: required(link, "name", asText),
    mac: optional(link, "mac", asText),
    mtu: optional(link, "mtu", asSize),
    sandbox: optional(link, "sandbox", asText),
    socketPath: optional(link, "socketPath", asText),
    pciID: optional(link, "pciID", asText),
  };
};

function asAddress(interfaceCount: number): Parser<ResultIp> {
  return (value, at) => {
    const ip = asObject(value, at);
    const index = optional(ip, "interface", asInteger(-UINT32_MAX, UINT32_MAX));
    return {
      address: required(ip, "address", asPrefix),
      gateway: optional(ip, "gateway", asIp),
      interface: index !== undefined && index >= 0 && index < interfaceCount ? index : undefined,
    };
  };
}

const asRoute: Parser<ResultRoute> = (value, at) => {
  const route = asObject(value, at);
  return {
    dst: required(route, "dst", asPrefix),
    gw: optional(route, "gw", asIp),
    mtu: optional(route, "mtu", asSize),
    advmss: optional(route, "advmss", asSize),
    priority: optional(route, "priority", asSize),
    table: optional(route, "table", asSize),
    scope: optional(route, "scope", asInteger(0, 255)),
  };
};

export function requirePrevResult(config: ConfigObject, version: CniVersion): Result {
  const previous = readPrevResult(config, version);
  if (previous !== undefined) return previous;
  throw new CniError(CNI_ERROR.invalidConfig, "must be called as chained plugin", "prevResult is missing");
}
