import type { Sink } from "./wire.ts";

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

  constructor({ key, version }: Omit<LogEntry, "value">, bytes: number, decoded: object) {
    this.key = key;
    this.version = version;
    this.bytes = bytes;
    this.#decoded = decoded;
  }

  get value(): Uint8Array {
    return UTF8.encode(this.json);
  }

  get json(): string {
    return JSON.stringify(this.#decoded);
  }

  withVersion(version: number): DecodedEntry {
    return new DecodedEntry({ key: this.key, version }, this.bytes, this.#decoded);
  }
}

const UTF8 = new TextEncoder();
/** Grows to fit the largest value. */
let scratch = Buffer.alloc(0);

/**
 * Returns an entry backed by `decoded` if that object encodes to exactly the same bytes. Otherwise returns the original
 * entry, so that unknown fields from a newer release are still forwarded.
 */
export function backedBy(entry: LogEntry, decoded: object): LogEntry {
  const { value } = entry;
  if (value === undefined) return entry;
  // The extra bytes hold one more character, so that a longer encoding is not truncated to a match.
  if (scratch.length < value.length + 4) scratch = Buffer.alloc(value.length + 4);
  const length = scratch.write(JSON.stringify(decoded));
  const isEqual = length === value.length && scratch.compare(value, 0, length, 0, length) === 0;
  return isEqual ? new DecodedEntry(entry, length, decoded) : entry;
}

/** Copies an entry without encoding its value. */
export function withVersion(entry: LogEntry, version: number): LogEntry {
  return entry instanceof DecodedEntry ? entry.withVersion(version) : { ...entry, version };
}

/** Returns the value's length without encoding it, or undefined for a tombstone. */
export function valueBytes(entry: Pick<LogEntry, "value">): number | undefined {
  return entry instanceof DecodedEntry ? entry.bytes : entry.value?.length;
}

/** Writes the value without an intermediate array. Many such arrays make garbage collections slow. */
export function writeValue(out: Sink, entry: LogEntry): void {
  if (entry instanceof DecodedEntry) out.text(entry.json);
  else out.bytes(entry.value ?? new Uint8Array());
}

/** Returns false for a tombstone or a missing entry. */
export function hasValue(entry: LogEntry | undefined): boolean {
  return entry !== undefined && valueBytes(entry) !== undefined;
}
