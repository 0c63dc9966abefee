import type { Kernel } from "../../kernel/kernel.ts";
import type { NftRawElement } from "../../kernel/nft/nftables.ts";
import type { Family, Ip } from "../../lib/address.ts";
import type { Service, ServiceKey } from "../service.ts";
import {
  addressDigits,
  addressKey,
  buildElements,
  buildSlotMap,
  decodeAddress,
  decodeService,
  decodeServiceKey,
  extractServiceKey,
  type ServiceEntry,
  type SetElement,
  type SlotMap,
  toComparisonKey,
} from "./nftables-elements.ts";
import { recoverSlots } from "./nftables-large.ts";
import { isLarge } from "./nftables-slots.ts";
import { L4LB_TABLE, parseMapName } from "./nftables-table.ts";
import { readVipRoutes } from "./vip-device.ts";

/** Cached kernel state, indexed by service key (`encodeServiceKey`) and address key (`addressKey`). */
export class NftablesState {
  /** Services whose elements are complete and consistent. */
  readonly intactServices = new Map<string, Service>();
  /** The slot maps of intact large services. */
  readonly #slotMaps = new Map<string, SlotMap>();
  /** The elements of incomplete or inconsistent services. */
  readonly damaged = new Map<string, SetElement[]>();
  /** The service keys that use each address. */
  readonly #servicesByAddress = new Map<string, readonly string[]>();
  /** Addresses in `vips4` and `vips6`. */
  readonly addresses = new Set<string>();
  /** Addresses with a route. */
  readonly routes = new Set<string>();
  /** Names of the table's sets and maps. */
  readonly sets = new Set<string>();

  /**
   * Returns all services. If a service is damaged or lacks its address or route, it is returned with itself as the only
   * backend. That state is never valid, so the next reconciliation pass rewrites or removes the service.
   */
  services(staysUnrouted: (address: string) => boolean): Service[] {
    const intactServices = [...this.intactServices].map(([serviceKey, service]) =>
      this.#hasAddressAndRoute(serviceKey, staysUnrouted) ? service : toInvalidService(service),
    );
    const damaged = [...this.damaged.values()].flatMap((setElements) => {
      const key = identifyService(setElements);
      return key === undefined ? [] : [toInvalidService(key)];
    });
    return [...intactServices, ...damaged];
  }

  /** Returns a service if it is intact. */
  held(serviceKey: string): ServiceEntry | undefined {
    const service = this.intactServices.get(serviceKey);
    return service && { service, lead: this.#slotMaps.get(serviceKey) ?? buildSlotMap(service) };
  }

  put(serviceKey: string, held: ServiceEntry): void {
    const { ip } = held.service;
    this.damaged.delete(serviceKey);
    this.#storeEntry(serviceKey, held);
    this.#indexByAddress(serviceKey, ip);
    this.addresses.add(addressKey(ip));
  }

  delete(serviceKey: string, ip: Ip): void {
    this.damaged.delete(serviceKey);
    this.intactServices.delete(serviceKey);
    this.#slotMaps.delete(serviceKey);
    const key = addressKey(ip);
    const others = (this.#servicesByAddress.get(key) ?? []).filter((each) => each !== serviceKey);
    if (others.length === 0) this.#servicesByAddress.delete(key);
    else this.#servicesByAddress.set(key, others);
  }

  isOwned(ip: Ip): boolean {
    return this.#servicesByAddress.has(addressKey(ip));
  }

  /** Records the elements read for one service. Reuses the cached entry `expected` if it still matches. */
  found(serviceKey: string, family: Family, setElements: SetElement[], expected: ServiceEntry | undefined): void {
    const isExpected = expected !== undefined && equalElements(buildElements(expected), setElements);
    const service = isExpected ? expected.service : decodeService(family, setElements);
    const held = isExpected ? expected : service && recoverSlots(service, setElements);
    if (held !== undefined && (isExpected || equalElements(buildElements(held), setElements)))
      this.#storeEntry(serviceKey, held);
    else this.damaged.set(serviceKey, setElements);
    const key = service ?? identifyService(setElements);
    if (key !== undefined) this.#indexByAddress(serviceKey, key.ip);
  }

  #storeEntry(serviceKey: string, { service, lead }: ServiceEntry): void {
    this.intactServices.set(serviceKey, service);
    if (lead !== undefined && isLarge(service)) this.#slotMaps.set(serviceKey, lead);
    else this.#slotMaps.delete(serviceKey);
  }

  #indexByAddress(serviceKey: string, ip: Ip): void {
    const key = addressKey(ip);
    const owners = this.#servicesByAddress.get(key) ?? [];
    if (!owners.includes(serviceKey)) this.#servicesByAddress.set(key, [...owners, serviceKey]);
  }

  /** A service's key begins with its address. */
  #hasAddressAndRoute(serviceKey: string, staysUnrouted: (address: string) => boolean): boolean {
    const address = serviceKey.slice(0, addressDigits(serviceKey.length < IPV6_KEY_DIGITS ? 4 : 6));
    return this.addresses.has(address) && (this.routes.has(address) || staysUnrouted(address));
  }
}

/** Reads all sets and routes, treating a missing table as empty. `before` is the previous cached state. */
export function readState(kernel: Kernel, before: NftablesState | undefined): NftablesState {
  const state = new NftablesState();
  for (const ip of readVipRoutes(kernel)) state.routes.add(addressKey(ip));
  const outline = kernel.nftables.outline("inet", L4LB_TABLE);
  for (const set of outline?.sets ?? []) state.sets.add(set);
  const elements = (set: string) => kernel.nftables.rawElements("inet", L4LB_TABLE, set) ?? [];
  for (const family of [4, 6] as const) {
    for (const { key } of elements(`vips${family}`)) state.addresses.add(key);
    const sets = [...state.sets].filter((set) => parseMapName(set)?.family === family);
    const found = groupByService(family, [`services${family}`, `backends${family}`, ...sets], elements);
    for (const [serviceKey, setElements] of found)
      state.found(serviceKey, family, setElements, before?.held(serviceKey));
  }
  return state;
}

function groupByService(
  family: Family,
  sets: readonly string[],
  elements: (set: string) => readonly NftRawElement[],
): Map<string, SetElement[]> {
  const found = new Map<string, SetElement[]>();
  for (const set of sets) {
    for (const element of elements(set)) {
      const serviceKey = extractServiceKey(family, element.key);
      const list = found.get(serviceKey);
      if (list === undefined) found.set(serviceKey, [{ set, element }]);
      else list.push({ set, element });
    }
  }
  return found;
}

function equalElements(expected: readonly SetElement[], setElements: readonly SetElement[]): boolean {
  if (expected.length !== setElements.length) return false;
  const found = new Set(setElements.map(toComparisonKey));
  return expected.every((each) => found.has(toComparisonKey(each)));
}

/**
 * Hex digits in an IPv6 service key. The longest IPv4 element key has 40 digits, so the length of a key reveals its
 * address family.
 */
const IPV6_KEY_DIGITS = 48;

/** Returns the service to which the elements belong. Every element key starts with the service key. */
function identifyService([first]: readonly SetElement[]): ServiceKey | undefined {
  if (first === undefined) return undefined;
  const { key } = first.element;
  return decodeServiceKey(key.length < IPV6_KEY_DIGITS ? 4 : 6, key);
}

function toInvalidService({ protocol, ip, port }: ServiceKey): Service {
  return { protocol, ip, port, scheduler: "wlc", affinity: 0, backends: [{ ip, port, weight: 0 }] };
}

/** Returns the addresses that have a set element or a route. */
export function listAddresses(state: NftablesState): Ip[] {
  const known = new Set([...state.addresses, ...state.routes]);
  return [...known].map((key) => decodeAddress(key.length === addressDigits(4) ? 4 : 6, key));
}

/** Returns the addresses in the kernel that no service uses. */
export function findUnusedAddresses(state: NftablesState): Ip[] {
  return listAddresses(state).filter((ip) => !state.isOwned(ip));
}
