import type { Kernel } from "../../kernel/kernel.ts";
import type { NftRawElement } from "../../kernel/nft/nftables.ts";
import type { Family, Ip } from "../../lib/address.ts";
import type { Service, ServiceKey } from "../service.ts";
import {
  addressKey,
  addressOf,
  buildSlotMap,
  decodeService,
  digitsOf,
  elementsOf,
  identity,
  keyOf,
  ownerOf,
  type ServiceEntry,
  type SetElement,
  type SlotMap,
} from "./nftables-elements.ts";
import { recoverSlots } from "./nftables-large.ts";
import { isLarge } from "./nftables-slots.ts";
import { L4LB_TABLE, parseMapName } from "./nftables-table.ts";
import { readVipRoutes } from "./vip-device.ts";

/** Cached kernel state, indexed by service key (`encodeServiceKey`) and address key (`addressKey`). */
export class NftablesState {
  /** Services whose elements are complete and consistent. */
  readonly whole = new Map<string, Service>();
  /** The slot maps of intact large services. */
  readonly #slotMaps = new Map<string, SlotMap>();
  /** The elements of incomplete or inconsistent services. */
  readonly damaged = new Map<string, SetElement[]>();
  /** The service keys that use each address. */
  readonly #owners = new Map<string, readonly string[]>();
  /** Addresses in `vips4` and `vips6`. */
  readonly addresses = new Set<string>();
  /** Addresses with a route. */
  readonly routes = new Set<string>();
  /** Names of the table's sets and maps. */
  readonly sets = new Set<string>();

  /**
   * Returns all services. A damaged service, or one without its address or route, is returned with itself as the only
   * backend. That state is never valid, so the next plan rewrites or removes the service.
   */
  services(): Service[] {
    const whole = [...this.whole].map(([owner, service]) =>
      this.#hasAddressAndRoute(owner) ? service : broken(service),
    );
    const damaged = [...this.damaged.values()].flatMap((placed) => {
      const key = nameOf(placed);
      return key === undefined ? [] : [broken(key)];
    });
    return [...whole, ...damaged];
  }

  /** Returns a service if it is intact. */
  held(owner: string): ServiceEntry | undefined {
    const service = this.whole.get(owner);
    return service && { service, lead: this.#slotMaps.get(owner) ?? buildSlotMap(service) };
  }

  put(owner: string, held: ServiceEntry): void {
    const { ip } = held.service;
    this.damaged.delete(owner);
    this.#hold(owner, held);
    this.#own(owner, ip);
    this.addresses.add(addressKey(ip));
  }

  delete(owner: string, ip: Ip): void {
    this.damaged.delete(owner);
    this.whole.delete(owner);
    this.#slotMaps.delete(owner);
    const key = addressKey(ip);
    const others = (this.#owners.get(key) ?? []).filter((each) => each !== owner);
    if (others.length === 0) this.#owners.delete(key);
    else this.#owners.set(key, others);
  }

  isOwned(ip: Ip): boolean {
    return this.#owners.has(addressKey(ip));
  }

  /** Records the elements read for one service. Reuses the cached entry `expected` if it still matches. */
  found(owner: string, family: Family, placed: SetElement[], expected: ServiceEntry | undefined): void {
    const isExpected = expected !== undefined && isExactly(elementsOf(expected), placed);
    const service = isExpected ? expected.service : decodeService(family, placed);
    const held = isExpected ? expected : service && recoverSlots(service, placed);
    if (held !== undefined && (isExpected || isExactly(elementsOf(held), placed))) this.#hold(owner, held);
    else this.damaged.set(owner, placed);
    const key = service ?? nameOf(placed);
    if (key !== undefined) this.#own(owner, key.ip);
  }

  #hold(owner: string, { service, lead }: ServiceEntry): void {
    this.whole.set(owner, service);
    if (lead !== undefined && isLarge(service)) this.#slotMaps.set(owner, lead);
    else this.#slotMaps.delete(owner);
  }

  #own(owner: string, ip: Ip): void {
    const key = addressKey(ip);
    const owners = this.#owners.get(key) ?? [];
    if (!owners.includes(owner)) this.#owners.set(key, [...owners, owner]);
  }

  /** A service's key begins with its address. */
  #hasAddressAndRoute(owner: string): boolean {
    const address = owner.slice(0, digitsOf(owner.length < MIN_KEY_6 ? 4 : 6));
    return this.addresses.has(address) && this.routes.has(address);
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
    const found = grouped(family, [`services${family}`, `backends${family}`, ...sets], elements);
    for (const [owner, placed] of found) state.found(owner, family, placed, before?.held(owner));
  }
  return state;
}

function grouped(
  family: Family,
  sets: readonly string[],
  elements: (set: string) => readonly NftRawElement[],
): Map<string, SetElement[]> {
  const found = new Map<string, SetElement[]>();
  for (const set of sets) {
    for (const element of elements(set)) {
      const owner = ownerOf(family, element.key);
      const list = found.get(owner);
      if (list === undefined) found.set(owner, [{ set, element }]);
      else list.push({ set, element });
    }
  }
  return found;
}

function isExactly(expected: readonly SetElement[], placed: readonly SetElement[]): boolean {
  if (expected.length !== placed.length) return false;
  const found = new Set(placed.map(identity));
  return expected.every((each) => found.has(identity(each)));
}

/** Hex digits in an IPv6 service key. The longest IPv4 element key has 40. */
const MIN_KEY_6 = 48;

/** Every element key starts with the service key. */
function nameOf([first]: readonly SetElement[]): ServiceKey | undefined {
  if (first === undefined) return undefined;
  const { key } = first.element;
  return keyOf(key.length < MIN_KEY_6 ? 4 : 6, key);
}

function broken({ protocol, ip, port }: ServiceKey): Service {
  return { protocol, ip, port, scheduler: "wlc", affinity: 0, backends: [{ ip, port, weight: 0 }] };
}

/** Returns the addresses in the kernel that no service uses. */
export function idleAddresses(state: NftablesState): Ip[] {
  const known = new Set([...state.addresses, ...state.routes]);
  return [...known].map((key) => addressOf(key.length === digitsOf(4) ? 4 : 6, key)).filter((ip) => !state.isOwned(ip));
}
