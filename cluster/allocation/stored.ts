import * as v from "valibot";
import {
  formatIp,
  formatPrefix,
  type Ip,
  isNetwork,
  type Prefix,
  parseIp,
  parsePrefix,
  tryParseIp,
  tryParsePrefix,
} from "../../lib/address.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { readString } from "../../lib/formats/lenient-json.ts";
import { isObject } from "../../lib/formats/object.ts";
import { jsonObject, objectAsMap, validate } from "../../lib/formats/schema.ts";
import { pickClosedKeys } from "../networks/network-keys.ts";
import { type OverlayNetwork, parseOverlayNetwork } from "./network.ts";
import type { Change, NodeRecord } from "./registry.ts";
import { isNodeId } from "./types.ts";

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
    // `wish` is the key of the allocation request in the stored format.
    wish: allocationRequest,
    vtep: { ip: formatIp(vtep.ip), ...(vtep.ip6 && { ip6: formatIp(vtep.ip6) }), mac: vtep.mac },
    subnets,
  };
}

function ipSchema(family?: 4 | 6) {
  const isValid = (ip: Ip | undefined) => ip !== undefined && ip.family === (family ?? ip.family);
  const message = `expected an ${family === undefined ? "IP" : `IPv${family}`} address`;
  return v.pipe(
    v.string(),
    v.check((text) => isValid(tryParseIp(text)), message),
    v.transform((text) => parseIp(text)),
  );
}

function subnetSchema(family: 4 | 6) {
  const isValid = (prefix: Prefix | undefined) => prefix?.ip.family === family && isNetwork(prefix);
  return v.pipe(
    v.string(),
    v.check((text) => isValid(tryParsePrefix(text)), `expected an IPv${family} network`),
    v.transform((text) => parsePrefix(text)),
  );
}

const flag = v.fallback(v.boolean(), false);
const subnetsSchema = v.object({ v4: v.optional(subnetSchema(4)), v6: v.optional(subnetSchema(6)) });
const recordSchema = v.object({
  id: v.pipe(v.string(), v.check(isNodeId, "expected a node ID")),
  address: ipSchema(),
  address6: v.optional(ipSchema()),
  superseded: flag,
  restored: flag,
  wish: v.pipe(jsonObject, v.object({ allocateSubnet: flag, mesosBridge: flag, dockerBridge: flag })),
  vtep: v.object({
    ip: ipSchema(4),
    ip6: v.optional(ipSchema(6)),
    mac: v.pipe(v.string(), v.regex(/^([0-9a-f]{2}:){5}[0-9a-f]{2}$/, "expected a lowercase MAC address")),
  }),
  subnets: objectAsMap(v.pipe(jsonObject, subnetsSchema)),
});

/** Parses {@link serializeRecord} output. Throws a NetError `invalid` that names the invalid field. */
export function readRecord(value: unknown): NodeRecord {
  const { address6, restored, wish, vtep, subnets, ...rest } = validate(recordSchema, value, (problem) =>
    unreadableDataError(`the stored record of node ${JSON.stringify(readString(value, "id") ?? "?")}`, problem),
  );
  return {
    ...rest,
    address6,
    ...(restored && { restored }),
    allocationRequest: wish,
    vtep: { ip: vtep.ip, ip6: vtep.ip6, mac: vtep.mac },
    subnets: new Map([...subnets].map(([name, { v4, v6 }]) => [name, { v4, v6 }])),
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
    reason: `the data has format ${format}, but this release supports format ${STORED_FORMAT}`,
    remedy: "run the release that wrote the data; nothing was changed",
  });
}

/** The error for stored content that can't be used. */
export function unreadableDataError(source: string, reason: string): NetError {
  const remedy = "restore the data from a backup; nothing was changed, and allocation is suspended";
  return new NetError("invalid", { tried: `read ${source}`, reason, remedy });
}
