import type { NftRawElement } from "../../kernel/nft/nftables.ts";
import { addressBits, type Family, type Ip, ipFromBytes } from "../../lib/address.ts";
import { type Backend, compareBackends, type Scheduler, type Service, type ServiceKey } from "../service.ts";
import { buildSlots } from "./nftables-slots.ts";

// Encodes a service as set and map elements of table `inet dcos_l4lb`. Keys and data are hex strings in kernel format,
// with each field padded to four-byte registers (see kernel/nft/nftables.ts).

/** An element with the name of its set. */
export interface SetElement {
  readonly set: string;
  readonly element: NftRawElement;
}

/** One-byte protocol numbers, padded to a register. */
const PROTOCOL = { tcp: "06000000", udp: "11000000" } as const;
const PROTOCOL_NAMES = { "06": "tcp", "11": "udp" } as const;
const SCHEDULERS: ReadonlySet<string> = new Set<Scheduler>(["wlc", "rr", "sh", "mh"]);
/** Hex digits per register. */
const REGISTER_DIGITS = 8;
/**
 * A scratch buffer for hex encoding. Strings built by padding and concatenation are stored in pieces (ropes), which are
 * slow to read. Encoding from a buffer produces a contiguous string.
 */
const REGISTER = Buffer.alloc(REGISTER_DIGITS / 2);

/**
 * The map from which a service selects backends. `set` is the name of the map. `targets` holds the backend in each
 * slot, encoded by `encodeTarget`.
 */
export interface SlotMap {
  readonly set: string;
  readonly targets: readonly string[];
}

/** Builds the slot map of a service that is not large (see `isLarge`). Returns undefined if no backend is active. */
export function buildSlotMap(service: Service): SlotMap | undefined {
  const slots = buildSlots(service);
  if (slots === undefined) return undefined;
  const targets = service.backends.map(encodeTarget);
  const set = `${slots.by}${service.ip.family}_${slots.backends.length}`;
  return { set, targets: slots.backends.map((index) => targets[index] ?? "") };
}

/** A service and its slot map, which is undefined if no backend is active. */
export interface ServiceEntry {
  readonly service: Service;
  readonly lead: SlotMap | undefined;
}

/** Returns all elements of a service except the address element, which services share. */
export function buildElements({ service, lead }: ServiceEntry): SetElement[] {
  const key = encodeServiceKey(service);
  return [
    buildHeaderElement(service),
    ...service.backends.map((backend) => buildBackendElement(service.ip.family, key, backend)),
    ...(lead?.targets.map((_, number) => buildSlotElement(key, lead, number)) ?? []),
    ...(lead === undefined ? [] : buildAffinityElements(service)),
  ];
}

/** Returns the element that records the scheduler and affinity. */
export function buildHeaderElement(service: Service): SetElement {
  const { scheduler, affinity, ip } = service;
  const element = { key: encodeServiceKey(service), comment: `${scheduler} ${affinity}` };
  return { set: `services${ip.family}`, element };
}

/** Returns the element that records a backend and its weight. `key` is the service key. */
export function buildBackendElement(family: Family, key: string, backend: Backend): SetElement {
  const element = { key: `${key}${encodeTarget(backend)}`, comment: String(backend.weight) };
  return { set: `backends${family}`, element };
}

/** Returns the element that maps a slot number to a backend. `key` is the service key. */
export function buildSlotElement(key: string, { set, targets }: SlotMap, number: number): SetElement {
  return { set, element: { key: `${key}${encodeSlotNumber(number)}`, data: targets[number] ?? "" } };
}

/** Returns the element that enables session affinity, if the service uses it. */
export function buildAffinityElements(service: Service): SetElement[] {
  const { affinity, ip } = service;
  return affinity === 0 ? [] : [{ set: `affine${ip.family}_${affinity}`, element: { key: encodeServiceKey(service) } }];
}

/** Returns an address's element in `vips4` or `vips6`. */
export function buildAddressElement(ip: Ip): SetElement {
  return { set: `vips${ip.family}`, element: { key: addressKey(ip) } };
}

/** Encodes an address in kernel format. */
export function addressKey({ family, value }: Ip): string {
  if (family === 6) return value.toString(16).padStart(addressDigits(family), "0");
  REGISTER.writeUInt32BE(Number(value));
  return REGISTER.toHex();
}

/** Decodes the address at the start of a key. */
export function decodeAddress(family: Family, key: string): Ip {
  return ipFromBytes(Uint8Array.fromHex(key.slice(0, addressDigits(family))));
}

/** Encodes the service key (address, protocol, port), which prefixes the keys of all the service's elements. */
export function encodeServiceKey({ ip, protocol, port }: ServiceKey): string {
  return `${addressKey(ip)}${PROTOCOL[protocol]}${encodePort(port)}`;
}

/** Extracts the service key from an element key. */
export function extractServiceKey(family: Family, key: string): string {
  return key.slice(0, addressDigits(family) + 2 * REGISTER_DIGITS);
}

/** Encodes a backend's address and port as map data. */
export function encodeTarget({ ip, port }: Pick<Backend, "ip" | "port">): string {
  return `${addressKey(ip)}${encodePort(port)}`;
}

/** Returns the number of hex digits in an address. */
export function addressDigits(family: Family): number {
  return addressBits(family) / 4;
}

function encodePort(port: number): string {
  REGISTER.writeInt32BE(port << 16);
  return REGISTER.toHex();
}

/** `numgen` and `jhash` use host byte order, which is little-endian on both supported architectures. */
function encodeSlotNumber(number: number): string {
  REGISTER.writeUInt32LE(number);
  return REGISTER.toHex();
}

/** Decodes the slot number at the end of a key. */
export function decodeSlotNumber(key: string): number {
  const digits = key.slice(-REGISTER_DIGITS);
  return Number.parseInt(`${digits.slice(6)}${digits.slice(4, 6)}${digits.slice(2, 4)}${digits.slice(0, 2)}`, 16);
}

/** Returns a comparison key that covers the element's set, key and content. */
export function toComparisonKey({ set, element: { key, data, comment } }: SetElement): string {
  return `${set} ${key} ${data ?? ""} ${comment ?? ""}`;
}

/**
 * Decodes a service, or returns undefined if its header element is missing or invalid. The caller must check for
 * missing and extra elements.
 */
export function decodeService(family: Family, elements: readonly SetElement[]): Service | undefined {
  const header = elements.find(({ set }) => set === `services${family}`)?.element;
  const [, scheduler = "", affinity = ""] = /^(\w+) (\d{1,5})$/.exec(header?.comment ?? "") ?? [];
  const key = header && decodeServiceKey(family, header.key);
  if (key === undefined || !SCHEDULERS.has(scheduler)) return undefined;
  const backends = elements
    .filter(({ set }) => set === `backends${family}`)
    .map(({ element }) => decodeBackend(family, element))
    .sort(compareBackends);
  return { ...key, scheduler: scheduler as Scheduler, affinity: Number(affinity), backends };
}

/** Decodes the service at the start of a key. Returns undefined for an unsupported protocol. */
export function decodeServiceKey(family: Family, key: string): ServiceKey | undefined {
  const digits = addressDigits(family);
  const number = key.slice(digits, digits + 2);
  if (!Object.hasOwn(PROTOCOL_NAMES, number)) return undefined;
  const protocol = PROTOCOL_NAMES[number as keyof typeof PROTOCOL_NAMES];
  return { protocol, ip: decodeAddress(family, key), port: decodePort(key, digits + REGISTER_DIGITS) };
}

/** Decodes an element of `backends4` or `backends6`. */
export function decodeBackend(family: Family, { key, comment = "" }: NftRawElement): Backend {
  const target = key.slice(extractServiceKey(family, key).length);
  return {
    ip: decodeAddress(family, target),
    port: decodePort(target, addressDigits(family)),
    weight: Number(comment),
  };
}

function decodePort(digits: string, start: number): number {
  return Number.parseInt(digits.slice(start, start + 4), 16);
}
