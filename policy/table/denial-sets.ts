import type { NftRawElement } from "../../kernel/nft/nftables.ts";
import { addressBits, FAMILIES, type Family, formatIp, ipFromBytes } from "../../lib/address.ts";
import { DIRECTIONS, type Direction } from "../model.ts";
import { DYNAMIC, defineSets, type FamilySets, SERVICE } from "./sets.ts";

/** The maximum number of elements in each set. A full set still counts the packets of its existing elements. */
export const DENIAL_SET_SIZE = DYNAMIC.size;
/** An element expires this long after its last packet. */
export const DENIAL_TIMEOUT_MS = 1000 * DYNAMIC.timeoutSeconds;

export type DenialOutcome = "refused" | "audited";

export function defineDenialSets(outcome: DenialOutcome, direction: Direction): FamilySets {
  return defineSets(`${outcome}_${direction}`, { key: ["address", ...SERVICE], dynamic: DYNAMIC });
}

export interface DenialSet {
  readonly outcome: DenialOutcome;
  readonly direction: Direction;
  readonly family: Family;
}

export const DENIAL_SETS: readonly DenialSet[] = (["refused", "audited"] as const).flatMap((outcome) =>
  DIRECTIONS.flatMap((direction) => FAMILIES.map((family) => ({ outcome, direction, family }))),
);

export function decodeElement(family: Family, { key, packets = 0 }: NftRawElement) {
  const digits = addressBits(family) / 4;
  const addressAt = (start: number) => formatIp(ipFromBytes(Uint8Array.fromHex(key.slice(start, start + digits))));
  const numberAt = (start: number, length: number) => Number.parseInt(key.slice(start, start + length), 16);
  return {
    client: addressAt(0),
    server: addressAt(digits),
    protocol: numberAt(2 * digits, 2),
    port: numberAt(2 * digits + 8, 4),
    packets,
  };
}
