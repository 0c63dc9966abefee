import { NetError } from "../../../lib/error.ts";

const NEWLINE = 0x0a;
const ZERO = 0x30;
const NINE = 0x39;
/** Maximum digits in a length header, including leading zeros. */
const MAX_HEADER = 20;

/**
 * Decodes RecordIO (recordio.md in Mesos): a decimal length, a newline and that many bytes, with no separator
 * between records. Chunks may split anywhere, and records may be empty. Buffers at most one partial record.
 */
export class RecordDecoder {
  readonly #maxRecordBytes: number;
  #headerDigits = 0;
  #header = 0;
  /** Bytes still missing from the record that is being read; undefined while a length is being read. */
  #missing: number | undefined;
  #parts: Uint8Array[] = [];
  #failure: NetError | undefined;

  /** A record larger than `maxRecordBytes` is rejected at its header, before its content arrives. */
  constructor(maxRecordBytes: number) {
    this.#maxRecordBytes = maxRecordBytes;
  }

  /**
   * Yields the records that `chunk` completes. The records may share memory with `chunk`. Throws a NetError `invalid`
   * for a malformed or excessive length. Framing is then lost, so all later calls throw too.
   */
  *push(chunk: Uint8Array): Generator<Uint8Array, void> {
    let at = 0;
    while (at < chunk.length) {
      if (this.#failure !== undefined) throw this.#failure;
      at = this.#missing === undefined ? this.#readHeader(chunk, at) : this.#readContent(chunk, at, this.#missing);
      if (this.#missing === 0) yield this.#finish();
    }
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** True between records, where the stream can end without data loss. */
  get atBoundary(): boolean {
    return this.#missing === undefined && this.#headerDigits === 0;
  }

  #readHeader(chunk: Uint8Array, start: number): number {
    for (let at = start; at < chunk.length; at++) {
      const byte = chunk[at] ?? 0;
      if (byte === NEWLINE && this.#headerDigits > 0) {
        this.#missing = this.#header;
        this.#header = 0;
        this.#headerDigits = 0;
        return at + 1;
      }
      if (byte < ZERO || byte > NINE) this.#fail(`found byte 0x${byte.toString(16)} where a length was expected`);
      this.#header = this.#header * 10 + (byte - ZERO);
      this.#headerDigits += 1;
      if (this.#headerDigits > MAX_HEADER) this.#fail(`a record length has more than ${MAX_HEADER} digits`);
      if (this.#header > this.#maxRecordBytes) this.#fail(`a record has more than ${this.#maxRecordBytes} bytes`);
    }
    return chunk.length;
  }

  #readContent(chunk: Uint8Array, start: number, missing: number): number {
    const end = Math.min(chunk.length, start + missing);
    this.#parts.push(chunk.subarray(start, end));
    this.#missing = missing - (end - start);
    return end;
  }

  #finish(): Uint8Array {
    const [first] = this.#parts;
    const record = this.#parts.length === 1 && first !== undefined ? first : Buffer.concat(this.#parts);
    this.#parts = [];
    this.#missing = undefined;
    return record;
  }

  #fail(reason: string): never {
    this.#parts = [];
    this.#failure = new NetError("invalid", { tried: "read a RecordIO stream", reason });
    throw this.#failure;
  }
}
