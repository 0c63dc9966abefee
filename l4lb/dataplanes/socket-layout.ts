import type { MapSpec } from "../../kernel/bpf/map.ts";
import { BPF_NAME_MAX } from "../../kernel/bpf/syscall.ts";
import type { Ip } from "../../lib/address.ts";
import type { Backend, Scheduler, ServiceKey, VipProtocol } from "../service.ts";

/**
 * The version of the binary layout shared with the eBPF programs. Addresses and ports use network byte order; other
 * numbers are little-endian. Increment the version whenever the layout changes. Map names include the version, so maps
 * with another layout are not adopted.
 */
const LAYOUT_VERSION = 2;

/** An endpoint: a 16-byte address (IPv4 as ::ffff:a.b.c.d), port, protocol and one zero byte. */
export const ENDPOINT_BYTES = 20;
export const PORT_AT = 16;
export const PROTOCOL_AT = 18;
/** The third 32-bit word of an IPv4-mapped address. */
const MAPPED = 0x0000ffff;
export const ADDRESS_BYTES = 16;

/** A service and one of its backends. */
export const PAIR_BYTES = 2 * ENDPOINT_BYTES;

/** IP protocol numbers. */
export const PROTOCOL = { tcp: 6, udp: 17 } as const;

/**
 * A `services` entry. The service's backends are stored in `slots`, keyed by the version in this entry. An update
 * writes the new version's slots before this entry, so readers always see a consistent state.
 */
export interface ServiceValue {
  /** Identifies the service's current set of slots. Versions are unique across all services. */
  readonly version: bigint;
  /** The number of active backends (weight above 0). They occupy the first slots. */
  readonly choices: number;
  readonly backends: number;
  readonly scheduler: Scheduler;
  /** Session affinity timeout in seconds. */
  readonly affinity: number;
}
export const SERVICE_VALUE = { version: 0, choices: 8, backends: 12, scheduler: 16, affinity: 20, bytes: 24 } as const;

/** The version is the first field of a service value and of a slot key, and the whole key in `tables`. */
export const VERSION_BYTES = 8;

/**
 * Schedulers by ID. `wlc` and `rr` select at random; the other schedulers hash the client's network namespace cookie.
 * The last ID is `mh` without a Maglev table, which behaves like `sh`.
 */
const SCHEDULERS: readonly Scheduler[] = ["wlc", "rr", "sh", "mh", "mh"];
export const SCHEDULER_SH = 2;
export const SCHEDULER_MH = 3;
const SCHEDULER_MH_TABLELESS = 4;

/**
 * An entry for Walker's alias method. A random 32-bit number is multiplied by the slot count, and the product's upper
 * half selects a slot. If the lower half is at most `threshold`, that slot's backend is used. Otherwise, the backend in
 * slot `alias` is used.
 */
export interface Slot {
  readonly backend: Backend;
  readonly threshold: number;
  readonly alias: number;
  /** The number of connections assigned through this slot. */
  readonly total: bigint;
}
export const SLOT_KEY = { version: 0, index: 8, bytes: 16 } as const;
export const SLOT_VALUE = { ip: 0, port: 16, weight: 18, threshold: 20, alias: 24, total: 32, bytes: 40 } as const;

/** Entries per Maglev table, each a two-byte slot index. Must be prime. */
export const MH_ENTRIES = 1021;
const MH_BYTES = 2 * MH_ENTRIES;

/** Returns true if the service uses a Maglev table. With more backends than entries, some would get no traffic. */
export function hasTable({ scheduler, choices }: Pick<ServiceValue, "scheduler" | "choices">): boolean {
  return scheduler === "mh" && choices > 0 && choices <= MH_ENTRIES;
}

/** A backend's weight and the number of connections assigned to it by affinity. */
export const MEMBER_VALUE = { weight: 0, total: 8, bytes: 16 } as const;

/** A connected socket's service and backend pair, followed by its network namespace cookie. */
export const CONNECTION_VALUE = { pair: 0, netns: PAIR_BYTES, bytes: PAIR_BYTES + 8 } as const;

/** A cell that holds one connection. The socket cookie stays zero until the rest is fully written. */
export const CELL_VALUE = { cookie: 0, connection: 8, bytes: 8 + CONNECTION_VALUE.bytes } as const;

/**
 * The `connections` map stores each connected socket in a cell. Cells are indexed by the low bits of the socket cookie,
 * a unique ID that the kernel assigns. The cells are grouped into parts, and each part is one BPF array element that
 * can be read in one step. Cookies are sequential, so consecutive sockets use adjacent, cached memory. For each cell,
 * `held` has a 64-bit count of the sockets that map to the cell, including sockets stored in the overflow map
 * `crowded`. The socket that raises the count from zero owns the cell.
 */
export const PART_BITS = 10;
const PART_CELLS = 2 ** PART_BITS;
export const PART = {
  held: 0,
  cells: 8 * PART_CELLS,
  bytes: (8 + CELL_VALUE.bytes) * PART_CELLS,
} as const;
export const PARTS = 16;

/** An endpoint, four bytes of padding, and a socket or network namespace cookie. */
export const COOKIE_KEY = { endpoint: 0, cookie: 24, bytes: 32 } as const;
/** An endpoint, four bytes of padding and, for affinity, the time of last use in nanoseconds since boot. */
export const ENDPOINT_VALUE = { endpoint: 0, time: 24, bytes: 32 } as const;

/** Map capacities. LRU maps are preallocated; other hash maps allocate on demand. */
const MAX_SERVICES = 65_536;
const MAX_BACKENDS = 262_144;
const MAX_OVERFLOW = 65_536;
const MAX_LRU_ENTRIES = 32_768;

/** Map names, also used as pin file names. */
export type MapName = keyof typeof MAPS;

/**
 * The BPF maps, listed as key → value:
 * - `state`: the next version (one element)
 * - `addresses`: exclusive address → number of services
 * - `services`: endpoint → service
 * - `slots`: version and index → backend
 * - `tables`: version → Maglev table
 * - `members`: service and backend → weight; absent once the backend is removed
 * - `connections`: socket cookie bits above `PART_BITS` → connected TCP and UDP sockets
 * - `crowded`: socket cookie → connection whose cell was occupied
 * - `flows`: service and socket cookie → backend of an unconnected UDP socket
 * - `replies`: backend and socket cookie → service to report as the reply's source
 * - `affinities`: service and namespace cookie → backend
 */
export const MAPS = {
  state: defineMap("state", "array", 4, 8, 1),
  addresses: defineMap("addresses", "hash", ADDRESS_BYTES, 4, MAX_SERVICES),
  services: defineMap("services", "hash", ENDPOINT_BYTES, SERVICE_VALUE.bytes, MAX_SERVICES),
  slots: defineMap("slots", "hash", SLOT_KEY.bytes, SLOT_VALUE.bytes, MAX_BACKENDS),
  tables: defineMap("tables", "hash", VERSION_BYTES, MH_BYTES, MAX_SERVICES),
  members: defineMap("members", "hash", PAIR_BYTES, MEMBER_VALUE.bytes, MAX_BACKENDS),
  connections: defineMap("connections", "array", 4, PART.bytes, PARTS),
  crowded: defineMap("crowded", "hash", 8, CONNECTION_VALUE.bytes, MAX_OVERFLOW),
  flows: defineMap("flows", "lru-hash", COOKIE_KEY.bytes, ENDPOINT_VALUE.bytes, MAX_LRU_ENTRIES),
  replies: defineMap("replies", "lru-hash", COOKIE_KEY.bytes, ENDPOINT_VALUE.bytes, MAX_LRU_ENTRIES),
  affinities: defineMap("affinities", "lru-hash", COOKIE_KEY.bytes, ENDPOINT_VALUE.bytes, MAX_LRU_ENTRIES),
} as const satisfies Record<string, MapSpec>;

function defineMap(
  name: string,
  type: MapSpec["type"],
  keyBytes: number,
  valueBytes: number,
  capacity: number,
): MapSpec {
  return { name: `vip${LAYOUT_VERSION}_${name}`.slice(0, BPF_NAME_MAX), type, keyBytes, valueBytes, capacity };
}

/** Encodes an address as 16 bytes. */
export function addressKey(ip: Ip): Uint8Array {
  return encodeBytes(ADDRESS_BYTES, (view) => writeAddress(view, 0, ip));
}

/** Encodes a service's endpoint. */
export function serviceKey(key: ServiceKey): Uint8Array {
  return encodeBytes(ENDPOINT_BYTES, (view) => writeEndpoint(view, 0, key.protocol, key));
}

/** Encodes a service and one of its backends. */
export function pairKey(key: ServiceKey, backend: Pick<Backend, "ip" | "port">): Uint8Array {
  return encodeBytes(PAIR_BYTES, (view) => writePair(view, 0, key, backend));
}

export function slotKey(version: bigint, index: number): Uint8Array {
  return encodeBytes(SLOT_KEY.bytes, (view) => writeSlotKey(view, 0, version, index));
}

/** Encodes a 64-bit version or socket cookie. */
export function encodeU64(number: bigint): Uint8Array {
  return encodeBytes(8, (view) => view.setBigUint64(0, number, true));
}

/** Encodes a 32-bit integer. */
export function encodeU32(number: number): Uint8Array {
  return encodeBytes(4, (view) => view.setUint32(0, number, true));
}

function encodeBytes(bytes: number, write: (view: DataView) => void): Uint8Array {
  const buffer = new ArrayBuffer(bytes);
  write(new DataView(buffer));
  return new Uint8Array(buffer);
}

export function writePair(
  view: DataView,
  offset: number,
  key: ServiceKey,
  backend: Pick<Backend, "ip" | "port">,
): void {
  writeEndpoint(view, offset, key.protocol, key);
  writeEndpoint(view, offset + ENDPOINT_BYTES, key.protocol, backend);
}

export function writeEndpoint(
  view: DataView,
  offset: number,
  protocol: VipProtocol,
  { ip, port }: Pick<Backend, "ip" | "port">,
): void {
  writeAddress(view, offset, ip);
  view.setUint16(offset + PORT_AT, port, false);
  view.setUint16(offset + PROTOCOL_AT, PROTOCOL[protocol], true);
}

export function writeSlotKey(view: DataView, offset: number, version: bigint, index: number): void {
  view.setBigUint64(offset + SLOT_KEY.version, version, true);
  view.setUint32(offset + SLOT_KEY.index, index, true);
}

export function writeService(view: DataView, offset: number, value: ServiceValue): void {
  view.setBigUint64(offset + SERVICE_VALUE.version, value.version, true);
  view.setUint32(offset + SERVICE_VALUE.choices, value.choices, true);
  view.setUint32(offset + SERVICE_VALUE.backends, value.backends, true);
  const isTableless = value.scheduler === "mh" && value.choices > MH_ENTRIES;
  const scheduler = isTableless ? SCHEDULER_MH_TABLELESS : SCHEDULERS.indexOf(value.scheduler);
  view.setUint32(offset + SERVICE_VALUE.scheduler, scheduler, true);
  view.setUint32(offset + SERVICE_VALUE.affinity, value.affinity, true);
}

export function writeSlot(view: DataView, offset: number, { backend, threshold, alias, total }: Slot): void {
  writeAddress(view, offset + SLOT_VALUE.ip, backend.ip);
  view.setUint16(offset + SLOT_VALUE.port, backend.port, false);
  view.setUint16(offset + SLOT_VALUE.weight, backend.weight, true);
  view.setUint32(offset + SLOT_VALUE.threshold, threshold, true);
  view.setUint32(offset + SLOT_VALUE.alias, alias, true);
  view.setBigUint64(offset + SLOT_VALUE.total, total, true);
}

/** Avoids lib/address.ts, whose bytewise encoding is too slow for tens of thousands of addresses. */
export function writeAddress(view: DataView, offset: number, { family, value }: Ip): void {
  if (family === 4) {
    view.setBigUint64(offset, 0n, false);
    view.setUint32(offset + 8, MAPPED, false);
    view.setUint32(offset + 12, Number(value), false);
  } else {
    view.setBigUint64(offset, value >> 64n, false);
    view.setBigUint64(offset + 8, value, false);
  }
}

/** Returns undefined for malformed data. */
export function decodeEndpoint(view: DataView, offset: number): ServiceKey | undefined {
  const protocol = protocolOf(view.getUint8(offset + PROTOCOL_AT));
  const port = view.getUint16(offset + PORT_AT, false);
  if (protocol === undefined || port === 0) return undefined;
  return { protocol, ip: decodeAddress(view, offset), port };
}

/** Returns undefined for malformed data. */
export function decodeService(view: DataView, offset: number): ServiceValue | undefined {
  const scheduler = SCHEDULERS[view.getUint32(offset + SERVICE_VALUE.scheduler, true)];
  if (scheduler === undefined) return undefined;
  return {
    version: view.getBigUint64(offset + SERVICE_VALUE.version, true),
    choices: view.getUint32(offset + SERVICE_VALUE.choices, true),
    backends: view.getUint32(offset + SERVICE_VALUE.backends, true),
    scheduler,
    affinity: view.getUint32(offset + SERVICE_VALUE.affinity, true),
  };
}

export function decodeSlot(view: DataView, offset: number): Slot {
  return {
    backend: {
      ip: decodeAddress(view, offset + SLOT_VALUE.ip),
      port: view.getUint16(offset + SLOT_VALUE.port, false),
      weight: view.getUint16(offset + SLOT_VALUE.weight, true),
    },
    threshold: view.getUint32(offset + SLOT_VALUE.threshold, true),
    alias: view.getUint32(offset + SLOT_VALUE.alias, true),
    total: view.getBigUint64(offset + SLOT_VALUE.total, true),
  };
}

export function decodeAddress(view: DataView, offset: number): Ip {
  const high = view.getBigUint64(offset, false);
  if (high === 0n && view.getUint32(offset + 8, false) === MAPPED) {
    return { family: 4, value: BigInt(view.getUint32(offset + 12, false)) };
  }
  return { family: 6, value: (high << 64n) | view.getBigUint64(offset + 8, false) };
}

/** Returns true for an IPv4-mapped IPv6 address, whose encoding collides with the IPv4 address. */
export function isMapped({ family, value }: Ip): boolean {
  return family === 6 && value >> 32n === BigInt(MAPPED);
}

function protocolOf(number: number): VipProtocol | undefined {
  if (number === PROTOCOL.tcp) return "tcp";
  return number === PROTOCOL.udp ? "udp" : undefined;
}
