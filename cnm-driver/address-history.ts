import * as v from "valibot";
import type { Range } from "../ipam/range.ts";
import { formatIp, type Ip, parseIp, tryParseIp } from "../lib/address.ts";
import { messageOf } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import type { Files } from "../lib/storage/files.ts";
import { StateFile } from "../lib/storage/state-file.ts";

/** Maximum number of addresses per overlay. The least recently used address is dropped first. */
const MAX_ENTRIES = 1024;
const MAX_FILE_BYTES = 1 << 18;
const VERSION = 1;

const addressSchema = v.pipe(
  v.string(),
  v.check((text) => tryParseIp(text) !== undefined, "expected an IP address"),
);
const schema = v.object({ version: v.literal(VERSION), entries: v.array(v.tuple([addressSchema, v.string()])) });

/** Maps each address to the key of its last holder, from the least to the most recently used address. */
type Entries = Map<string, string>;

/**
 * Records the last holder of each address, so that a restarted container gets its address again. Docker does not
 * identify containers to a driver, so several containers may have the same key. The history only orders the candidate
 * addresses, and the leases determine which are free. Losing the history therefore cannot cause an address conflict.
 */
export class AddressHistory {
  readonly #files: Files;
  readonly #directory: string;
  readonly #log: Log;
  readonly #overlays = new Map<string, Entries>();

  constructor(files: Files, directory: string, log: Log) {
    this.#files = files;
    this.#directory = directory;
    this.#log = log;
  }

  /** Returns the addresses whose last holder had `key`, most recently used first. */
  addressesOf(overlay: string, key: string): string[] {
    return [...this.#load(overlay)].flatMap(([address, holder]) => (holder === key ? address : [])).reverse();
  }

  /** Returns the keys that are the last holder of an address. */
  listKeys(overlay: string): ReadonlySet<string> {
    return new Set(this.#load(overlay).values());
  }

  keyOf(overlay: string, ip: Ip): string | undefined {
    return this.#load(overlay).get(formatIp(ip));
  }

  /**
   * Yields all addresses of `range` in order of preference: the key's own addresses, unused addresses from the top
   * down, and then other containers' addresses, least recently used first. Docker's built-in IPAM allocates from the
   * bottom up. If it may share the range (`isShared`), unused addresses in the lower half therefore come last.
   */
  *candidates(overlay: string, key: string, { start, end }: Range, isShared: boolean): Generator<Ip> {
    const entries = this.#load(overlay);
    const selectInRange = (addresses: Iterable<string>): Ip[] =>
      [...addresses]
        .map((address) => parseIp(address))
        .filter(({ family, value }) => family === start.family && value >= start.value && value <= end.value);
    function* listUnused(high: bigint, low: bigint): Generator<Ip> {
      for (let value = high; value >= low; value--) {
        const ip = { family: start.family, value };
        if (!entries.has(formatIp(ip))) yield ip;
      }
    }
    const boundary = isShared ? (start.value + end.value + 1n) / 2n : start.value;
    yield* selectInRange(this.addressesOf(overlay, key));
    yield* listUnused(end.value, boundary);
    yield* selectInRange(entries.keys());
    yield* listUnused(boundary - 1n, start.value);
  }

  recordAllocation(overlay: string, ip: Ip, key: string): void {
    const entries = this.#load(overlay);
    const address = formatIp(ip);
    entries.delete(address);
    entries.set(address, key);
    for (const oldest of entries.keys()) {
      if (entries.size <= MAX_ENTRIES) break;
      entries.delete(oldest);
    }
    this.#save(overlay, entries);
  }

  /** Marks the address as the most recently used one. Ignores addresses that this driver did not select. */
  recordRelease(overlay: string, ip: Ip): void {
    const key = this.keyOf(overlay, ip);
    if (key !== undefined) this.recordAllocation(overlay, ip, key);
  }

  remove(overlay: string): void {
    this.#overlays.delete(overlay);
    this.#files.remove(this.#file(overlay).path);
  }

  #file(overlay: string) {
    const path = `${this.#directory}/addresses-${overlay}.json`;
    return new StateFile(this.#files, path, { schema, maxBytes: MAX_FILE_BYTES, layout: "line" });
  }

  #load(overlay: string): Entries {
    let entries = this.#overlays.get(overlay);
    if (entries !== undefined) return entries;
    const onFailure = (problem: string) =>
      void this.#log.warn("Docker address history discarded", { overlay, problem });
    entries = new Map(this.#file(overlay).tryRead(onFailure)?.entries);
    this.#overlays.set(overlay, entries);
    return entries;
  }

  /** A full disk must not prevent the release of an address, so a failure is only logged. */
  #save(overlay: string, entries: Entries): void {
    try {
      this.#file(overlay).write({ version: VERSION, entries: [...entries] });
    } catch (error) {
      this.#log.warn("Docker address history not saved", { overlay, problem: messageOf(error) });
    }
  }
}

/** Reduces a container's identifying properties to a key of fixed length. */
export function buildHistoryKey(identity: string): string {
  return Bun.CryptoHasher.hash("sha256", identity, "hex").slice(0, 16);
}
