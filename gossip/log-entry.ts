import { equalBytes } from "../lib/bytes.ts";

/** An immutable key with an opaque value, as replicated by gossip. An undefined `value` marks a tombstone. */
export interface LogEntry {
  readonly key: string;
  /** The owner's log version after this write. */
  readonly version: number;
  readonly value: Uint8Array | undefined;
}

/** An entry that saves memory by sharing the consumer's decoded object and encoding it as JSON on demand. */
class DecodedEntry implements LogEntry {
  readonly key: string;
  readonly version: number;
  readonly bytes: number;
  readonly #decoded: object;

  constructor({ key, version }: LogEntry, bytes: number, decoded: object) {
    this.key = key;
    this.version = version;
    this.bytes = bytes;
    this.#decoded = decoded;
  }

  get value(): Uint8Array {
    return UTF8.encode(JSON.stringify(this.#decoded));
  }
}

const UTF8 = new TextEncoder();

/**
 * Returns an entry backed by `decoded` if that object encodes to exactly the same bytes. Otherwise returns the original
 * entry, so that unknown fields from a newer release are still forwarded.
 */
export function backedBy(entry: LogEntry, decoded: object): LogEntry {
  const { value } = entry;
  if (value === undefined) return entry;
  const backed = new DecodedEntry(entry, value.length, decoded);
  return equalBytes(backed.value, value) ? backed : entry;
}

/** Returns the value's length without encoding it, or undefined for a tombstone. */
export function valueBytes(entry: Pick<LogEntry, "value">): number | undefined {
  return entry instanceof DecodedEntry ? entry.bytes : entry.value?.length;
}

/** Returns false for a tombstone or a missing entry. */
export function hasValue(entry: LogEntry | undefined): boolean {
  return entry !== undefined && valueBytes(entry) !== undefined;
}
