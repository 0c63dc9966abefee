import {
  formatIp,
  formatPrefix,
  type Ip,
  isNetwork,
  type Prefix,
  tryParseIp,
  tryParsePrefix,
} from "../../lib/address.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { isObject } from "../../lib/object.ts";
import type { NodeSubnets } from "../networks/cluster.ts";
import { pickClosedKeys } from "../networks/network-keys.ts";
import { type OverlayNetwork, parseOverlayNetwork } from "./network.ts";
import type { Change, NodeRecord } from "./registry.ts";
import { type AllocationRequest, isNodeId } from "./types.ts";

/** Storage format version. A store with a newer version is never modified. */
export const STORED_FORMAT = 1;

export interface StoredState {
  /** Undefined in a new store. */
  readonly network: OverlayNetwork | undefined;
  readonly records: readonly NodeRecord[];
}

/** The state after a list of changes. */
export function withChanges(state: StoredState, changes: readonly Change[]): StoredState {
  const records = new Map(state.records.map((record) => [record.id, record]));
  let { network } = state;
  for (const change of changes) {
    if (change.do === "network") network = change.network;
    else if (change.do === "put") records.set(change.record.id, change.record);
    else records.delete(change.id);
  }
  return { network, records: [...records.values()] };
}

/** Converts a node record to its stored JSON value. */
export function serializeRecord(record: NodeRecord): object {
  const { id, address, address6, superseded, allocationRequest, vtep } = record;
  const subnets = Object.fromEntries(
    [...record.subnets].map(([name, { v4, v6 }]) => [
      name,
      { ...(v4 && { v4: formatPrefix(v4) }), ...(v6 && { v6: formatPrefix(v6) }) },
    ]),
  );
  return {
    id,
    address: formatIp(address),
    ...(address6 && { address6: formatIp(address6) }),
    ...(superseded && { superseded }),
    ...(record.restored && { restored: true }),
    // `wish` is the key of the allocation request in the released format.
    wish: allocationRequest,
    vtep: { ip: formatIp(vtep.ip), ...(vtep.ip6 && { ip6: formatIp(vtep.ip6) }), mac: vtep.mac },
    subnets,
  };
}

/** Parses {@link serializeRecord} output. Throws a NetError `invalid` that names the invalid field. */
export function readRecord(value: unknown): NodeRecord {
  const record = readObject(value, "a record");
  const id = readString(record["id"], "id");
  if (!isNodeId(id)) throw invalidFieldError(`id ${JSON.stringify(id)}`);
  const vtep = readObject(record["vtep"], `vtep of ${id}`);
  const mac = readString(vtep["mac"], `mac of ${id}`);
  if (!/^([0-9a-f]{2}:){5}[0-9a-f]{2}$/.test(mac)) throw invalidFieldError(`mac of ${id}`);
  return {
    id,
    address: readIp(record["address"], `address of ${id}`),
    address6: optional(record["address6"], (part) => readIp(part, `address6 of ${id}`)),
    superseded: record["superseded"] === true,
    ...(record["restored"] === true && { restored: true }),
    allocationRequest: readAllocationRequest(record["wish"], id),
    vtep: {
      ip: readIp(vtep["ip"], `endpoint of ${id}`, 4),
      ip6: optional(vtep["ip6"], (part) => readIp(part, `endpoint of ${id}`, 6)),
      mac,
    },
    subnets: readSubnets(record["subnets"], id),
  };
}

/** Serializes a configuration with the keys of the configuration file. */
export function serializeNetwork(network: OverlayNetwork): object {
  const { vtepSubnet, vtepSubnet6, macOui, vtepMtu, overlays } = network;
  return {
    vtep_subnet: formatPrefix(vtepSubnet),
    ...(vtepSubnet6 && { vtep_subnet6: formatPrefix(vtepSubnet6) }),
    vtep_mac_oui: `${macOui}:00:00:00`.toUpperCase(),
    ...(vtepMtu !== undefined && { vtep_mtu: vtepMtu }),
    overlays: overlays.map(({ name, v4, v6, enabled, isolated, ...rest }) => ({
      name,
      ...(v4 && { subnet: formatPrefix(v4.subnet), prefix: v4.nodeLength }),
      ...(v6 && { subnet6: formatPrefix(v6.subnet), prefix6: v6.nodeLength }),
      enabled,
      ...(isolated && { isolated }),
      ...pickClosedKeys(rest),
    })),
  };
}

/** Parses {@link serializeNetwork} output. Throws a NetError `invalid` if it is malformed. */
export function readNetwork(value: unknown): OverlayNetwork {
  return parseOverlayNetwork(value, "the stored overlay configuration");
}

/**
 * Parses a stored JSON object and checks its `format`. Throws a NetError `invalid` if it is malformed, or `unsupported`
 * for a newer format. `source` names the file or znode.
 */
export function parseStored(bytes: Uint8Array, source: string): Readonly<Record<string, unknown>> {
  let value: unknown;
  try {
    value = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch (error) {
    throw unreadableDataError(source, messageOf(error));
  }
  if (!isObject(value) || typeof value["format"] !== "number")
    throw unreadableDataError(source, "the data has no format number");
  const format = value["format"];
  if (format === STORED_FORMAT) return value;
  throw new NetError("unsupported", {
    tried: `read ${source}`,
    said: `the data has format ${format}, but this release supports format ${STORED_FORMAT}`,
    remedy: "run the release that wrote the data; nothing was changed",
  });
}

/** The error for stored content that can't be used. */
export function unreadableDataError(source: string, reason: string): NetError {
  const remedy = "restore the data from a backup; nothing was changed, and allocation is suspended";
  return new NetError("invalid", { tried: `read ${source}`, said: reason, remedy });
}

function readAllocationRequest(value: unknown, id: string): AllocationRequest {
  const allocationRequest = readObject(value, `wish of ${id}`);
  return {
    allocateSubnet: allocationRequest["allocateSubnet"] === true,
    mesosBridge: allocationRequest["mesosBridge"] === true,
    dockerBridge: allocationRequest["dockerBridge"] === true,
  };
}

function readSubnets(value: unknown, id: string): Map<string, NodeSubnets> {
  const subnets = new Map<string, NodeSubnets>();
  for (const [name, held] of Object.entries(readObject(value, `subnets of ${id}`))) {
    const { v4, v6 } = readObject(held, `subnets of ${id}`);
    subnets.set(name, {
      v4: optional(v4, (part) => readSubnet(part, `subnet of ${id} in ${name}`, 4)),
      v6: optional(v6, (part) => readSubnet(part, `subnet of ${id} in ${name}`, 6)),
    });
  }
  return subnets;
}

function optional<T>(value: unknown, read: (value: unknown) => T): T | undefined {
  return value === undefined ? undefined : read(value);
}

function readObject(value: unknown, field: string): Readonly<Record<string, unknown>> {
  if (isObject(value)) return value;
  throw invalidFieldError(field);
}

function readString(value: unknown, field: string): string {
  if (typeof value === "string") return value;
  throw invalidFieldError(field);
}

function readIp(value: unknown, field: string, family?: 4 | 6): Ip {
  const found = tryParseIp(readString(value, field));
  if (found === undefined || (family !== undefined && found.family !== family)) throw invalidFieldError(field);
  return found;
}

function readSubnet(value: unknown, field: string, family: 4 | 6): Prefix {
  const found = tryParsePrefix(readString(value, field));
  if (found === undefined || found.ip.family !== family || !isNetwork(found)) throw invalidFieldError(field);
  return found;
}

function invalidFieldError(field: string): NetError {
  return unreadableDataError("a stored node record", `${field} is missing or invalid`);
}
