import type { BpfMap } from "../../../../kernel/bpf/map.ts";
import { macBytes } from "../../../../kernel/links/link.ts";
import {
  addressBits,
  contains,
  FAMILIES,
  type Family,
  ipBytes,
  networkPrefix,
  type Prefix,
} from "../../../../lib/address.ts";
import { readKernelClockNs, toNanoseconds } from "../control.ts";
import type { ShortcutControl, ShortcutEdge, ShortcutLink, ShortcutTerms, Tuple } from "../datapath.ts";
import { decodeKey } from "../entries.ts";
import { defineUdpFlow, EDGE, LINK, type SHORTCUT_MAPS, SHORTCUT_TERMS } from "./layout.ts";

const UDP_FLOW = defineUdpFlow();
const COUNTS = ["attempts", "accepted", "resets", "sentBytes", "receivedBytes"] as const;

/** The agent's side of the shortcut's maps. */
export class ShortcutMaps implements ShortcutControl {
  readonly #map: (name: keyof typeof SHORTCUT_MAPS) => BpfMap;
  /** The counts at the last reading, by key. */
  #counted = new Map<string, readonly number[]>();

  constructor(map: (name: keyof typeof SHORTCUT_MAPS) => BpfMap) {
    this.#map = map;
  }

  setTerms({ routeMs, ruleset = 0, pausesPeers = false }: ShortcutTerms): void {
    const view = new DataView(new ArrayBuffer(SHORTCUT_TERMS.bytes));
    const untilNs = routeMs === 0 ? 0n : readKernelClockNs() + toNanoseconds(routeMs);
    view.setBigUint64(SHORTCUT_TERMS.until.offset, untilNs, true);
    view.setUint32(SHORTCUT_TERMS.ruleset.offset, ruleset, true);
    view.setUint32(SHORTCUT_TERMS.pausesPeers.offset, Number(pausesPeers), true);
    this.#map("terms").set(new Uint8Array(4), new Uint8Array(view.buffer));
  }

  stop(): void {
    this.setTerms({ routeMs: 0 });
  }

  setLink(index: number, { bridge, mac, ranges }: ShortcutLink): void {
    const entry = new Uint8Array(LINK.bytes);
    const view = new DataView(entry.buffer);
    view.setUint32(LINK.bridge.offset, bridge, true);
    entry.set(macBytes(mac), LINK.mac.offset);
    view.setUint16(LINK.isTunnel.offset, Number(ranges === undefined), true);
    for (const family of FAMILIES) {
      const range = ranges?.find(({ ip }) => ip.family === family);
      entry.set(encodeRange(family, range), LINK[`range${family}`].offset);
    }
    this.#map("links").set(encodeIndex(index), entry);
  }

  deleteLink(index: number): void {
    this.#map("links").delete(encodeIndex(index));
  }

  readUdpFlows(ranges: readonly Prefix[], records: "keep" | "remove"): Tuple[] {
    const nowNs = readKernelClockNs();
    return FAMILIES.flatMap((family) => {
      const map = this.#map(`udp${family}`);
      const found = listElements(map)
        .map((element) => ({ ...element, tuple: decodeKey(family, element.key) }))
        .filter(({ tuple }) => ranges.some((range) => contains(range, tuple.source)));
      if (records === "remove") map.deleteMany(Buffer.concat(found.map(({ key }) => key)), found.length);
      return found.flatMap(({ tuple, value }) =>
        value.getBigUint64(UDP_FLOW.until.offset, true) > nowNs ? tuple : [],
      );
    });
  }

  takeEdges(): ShortcutEdge[] {
    const previous = this.#counted;
    this.#counted = new Map();
    return FAMILIES.flatMap((family) =>
      listElements(this.#map(`edges${family}`)).flatMap(({ key, value }) => {
        const counts = COUNTS.map((name) => Number(value.getBigUint64(EDGE[name].offset, true)));
        const id = key.toHex();
        this.#counted.set(id, counts);
        const changes = counts.map((value, at) => value - (previous.get(id)?.[at] ?? 0));
        if (changes.every((change) => change === 0)) return [];
        // A full map evicts its oldest edge, which starts again at zero if it returns.
        const added = changes.some((change) => change < 0) ? counts : changes;
        const [attempts = 0, accepted = 0, resets = 0, sentBytes = 0, receivedBytes = 0] = added;
        return { ...decodeKey(family, key), attempts, accepted, resets, sentBytes, receivedBytes };
      }),
    );
  }
}

function listElements(map: BpfMap): { readonly key: Uint8Array; readonly value: DataView }[] {
  const [{ keys, values, count }, { keyBytes, valueBytes }] = [map.dump(), map.spec];
  return Array.from({ length: count }, (_, index) => ({
    key: keys.subarray(index * keyBytes, (index + 1) * keyBytes),
    value: new DataView(values.buffer, values.byteOffset + index * valueBytes, valueBytes),
  }));
}

function encodeIndex(index: number): Uint8Array {
  return new Uint8Array(Uint32Array.of(index).buffer);
}

/** Without a range, the address has bits outside its mask, so that nothing matches. */
function encodeRange(family: Family, range: Prefix | undefined): number[] {
  const all = (1n << BigInt(addressBits(family))) - 1n;
  const values = range === undefined ? [all, 0n] : [networkPrefix(range).ip.value, all ^ (all >> BigInt(range.length))];
  return values.flatMap((value) => [...ipBytes({ family, value })]);
}
