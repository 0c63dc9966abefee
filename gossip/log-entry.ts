import { equalBytes } from "../lib/bytes.ts";

/** A fact as it travels: opaque bytes under a key, or the removal of it (`value` undefined). Never changed once
 *  made. */
export interface LogEntry {
  readonly key: string;
  /** Version of its owner that this write made. */
  readonly version: number;
  readonly value: Uint8Array | undefined;
}

/** An entry whose value is the JSON of an object that the node's reader holds anyway, and is encoded when asked for. */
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

/** The same entry without bytes of its own, if `decoded` gives exactly these. It doesn't when a newer release has
 *  written fields that this one drops: they must be passed on. */
export function backedBy(entry: LogEntry, decoded: object): LogEntry {
  const { value } = entry;
  if (value === undefined) return entry;
  const backed = new DecodedEntry(entry, value.length, decoded);
  return equalBytes(backed.value, value) ? backed : entry;
}

/** Length of the value, without encoding it; undefined for a removal. */
export function valueBytes(entry: Pick<LogEntry, "value">): number | undefined {
  return entry instanceof DecodedEntry ? entry.bytes : entry.value?.length;
}

/** False for a removal, and for no entry. */
export function hasValue(entry: LogEntry | undefined): boolean {
  return entry !== undefined && valueBytes(entry) !== undefined;
}
