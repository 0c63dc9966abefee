import type { Ip } from "../lib/address.ts";
import {
  checkAddresses,
  checkPoolCapacity,
  leaseAddresses,
  readLeaseDirectory,
  releaseAddresses,
} from "./host-local.ts";
import { readHostLocalConfig } from "./host-local-config.ts";
import type { Call, Host } from "./protocol.ts";
import type { Result } from "./result.ts";

/** IPAM plugins that run in-process. Starting a separate IPAM process would take longer than the rest of ADD. */
const IN_PROCESS = ["host-local", "dcos-ipam"];

/** Returns true for external IPAM plugins. Some of them, such as DHCP, need the container interface to exist. */
export function isExternalIpam(type: string): boolean {
  return !IN_PROCESS.includes(type);
}

/** Returns the lease directory if `type` is a built-in IPAM plugin. */
export function findDataDir(call: Call, type: string | undefined): string | undefined {
  return type === undefined || isExternalIpam(type) ? undefined : readLeaseDirectory(call);
}

const loadRare = () => require("./rare-ipam.ts") as typeof import("./rare-ipam.ts");

/**
 * Allocates addresses through the IPAM plugin `type`. Throws if the plugin returns no address. Built-in IPAM uses the
 * `preferred` addresses if they are free.
 */
export function ipamAdd(call: Call, host: Host, type: string, preferred?: readonly Ip[]): Result {
  if (IN_PROCESS.includes(type)) {
    return leaseAddresses(call, host, readHostLocalConfig(call.config, call.version, call.args), preferred);
  }
  return loadRare().delegateAdd(call, host, type, { requiresAddress: true });
}

/** Releases the attachment's addresses. */
export function ipamDel(call: Call, host: Host, type: string): void {
  if (IN_PROCESS.includes(type)) releaseAddresses(call, host);
  else loadRare().delegate("DEL", call, host, type);
}

export function ipamCheck(call: Call, host: Host, type: string): void {
  if (IN_PROCESS.includes(type)) checkAddresses(call, host);
  else loadRare().delegate("CHECK", call, host, type);
}

export function ipamStatus(call: Call, host: Host, type: string): void {
  if (IN_PROCESS.includes(type)) checkPoolCapacity(call, host);
  else loadRare().delegate("STATUS", call, host, type);
}
