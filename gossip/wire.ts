import { NetError } from "../lib/error.ts";

const decoder = new TextDecoder("utf-8", { fatal: true });

/** An encoding target that either writes bytes or only counts them. */
export interface Sink {
  byte(value: number): void;
  /** Writes an integer below 2^53 as unsigned LEB128. */
  varint(value: number): void;
  /** Writes an unsigned 32-bit big-endian integer. */
  word(value: number): void;
  /** Writes a length-prefixed UTF-8 string. */
  text(value: string): void;
  /** Writes a length-prefixed byte array. */
  bytes(value: Uint8Array): void;
}

/** Returns a string's UTF-8 length in bytes. */
export function utf8Length(text: string): number {
  let length = text.length;
  for (let index = 0; index < text.length; index++) {
    const unit = text.charCodeAt(index);
    if (unit < 0x80) continue;
    // A surrogate pair is two code units and four bytes.
    length += unit < 0x800 || (unit >= 0xd800 && unit < 0xe000) ? 1 : 2;
  }
  return length;
}

function varintLength(value: number): number {
  let length = 1;
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) length++;
  return length;
}

/** Counts the bytes that a {@link Writer} would write. */
export class Counter implements Sink {
  length = 0;

  byte(): void {
    this.length += 1;
  }

  varint(value: number): void {
    this.length += varintLength(value);
  }

  word(): void {
    this.length += 4;
  }

  text(value: string): void {
    const length = utf8Length(value);
    this.length += varintLength(length) + length;
  }

  bytes(value: Uint8Array): void {
    this.length += varintLength(value.length) + value.length;
  }
}

/** Encodes values into a growable buffer. */
export class Writer implements Sink {
  #buffer: Buffer;
  #length = 0;

  constructor(capacity = 1500) {
    this.#buffer = Buffer.alloc(capacity);
  }

  byte(value: number): void {
    this.#reserve(1);
    this.#buffer[this.#length++] = value;
  }

  varint(value: number): void {
    let rest = value;
    for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) this.byte((rest % 0x80) | 0x80);
    this.byte(rest);
  }

  word(value: number): void {
    for (const shift of [24, 16, 8, 0]) this.byte((value >>> shift) & 0xff);
  }

  text(value: string): void {
    const length = Buffer.byteLength(value);
    this.varint(length);
    this.#reserve(length);
    this.#length += this.#buffer.write(value, this.#length);
  }

  bytes(value: Uint8Array): void {
    this.varint(value.length);
    this.#reserve(value.length);
    this.#buffer.set(value, this.#length);
    this.#length += value.length;
  }

  /** Bytes written. */
  get length(): number {
    return this.#length;
  }

  clear(): void {
    this.#length = 0;
  }

  /** Returns the encoded bytes, which are valid until the next write. */
  finish(): Uint8Array {
    return new Uint8Array(this.#buffer.buffer, this.#buffer.byteOffset, this.#length);
  }

  #reserve(more: number): void {
    if (this.#length + more <= this.#buffer.length) return;
    const larger = Buffer.alloc(Math.max(2 * this.#buffer.length, this.#length + more));
    larger.set(this.#buffer.subarray(0, this.#length));
    this.#buffer = larger;
  }
}

/**
 * Decodes the output of a {@link Writer}. The input is untrusted: every method throws a NetError `invalid` for
 * malformed data.
 */
export class Reader {
  readonly #bytes: Uint8Array;
  readonly #label: string;
  #offset = 0;

  /** `label` describes the input in errors, such as `gossip packet`. */
  constructor(bytes: Uint8Array, label: string) {
    // Uint8Array.slice copies, whereas Buffer.slice would keep the whole packet in memory.
    this.#bytes = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#label = label;
  }

  get atEnd(): boolean {
    return this.#offset === this.#bytes.length;
  }

  byte(): number {
    const value = this.#bytes[this.#offset++];
    if (value === undefined) throw this.refusal("unexpected end of data");
    return value;
  }

  varint(): number {
    let value = 0;
    for (let factor = 1; ; factor *= 0x80) {
      const byte = this.byte();
      value += (byte & 0x7f) * factor;
      if (value > Number.MAX_SAFE_INTEGER || (byte === 0 && factor > 1)) throw this.refusal("a number is malformed");
      if (byte < 0x80) return value;
    }
  }

  word(): number {
    let value = 0;
    for (let count = 0; count < 4; count++) value = value * 0x100 + this.byte();
    return value;
  }

  /** Reads an item count of at most `limit`. */
  count(limit: number): number {
    const count = this.varint();
    if (count > limit) throw this.refusal(`${count} exceeds the limit of ${limit}`);
    return count;
  }

  /** Reads a list of at most `limit` items. */
  list<T>(limit: number, get: (input: Reader) => T): T[] {
    const count = this.count(limit);
    const list: T[] = [];
    while (list.length < count) list.push(get(this));
    return list;
  }

  /** Reads and copies a length-prefixed array of at most `limit` bytes. */
  bytes(limit: number): Uint8Array {
    const length = this.count(limit);
    const end = this.#offset + length;
    if (end > this.#bytes.length) throw this.refusal("unexpected end of data");
    const value = this.#bytes.slice(this.#offset, end);
    this.#offset = end;
    return value;
  }

  /** Returns a reader for a length-prefixed section of at most `limit` bytes. */
  part(limit: number): Reader {
    const length = this.count(limit);
    const end = this.#offset + length;
    if (end > this.#bytes.length) throw this.refusal("unexpected end of data");
    const part = new Reader(this.#bytes.subarray(this.#offset, end), this.#label);
    this.#offset = end;
    return part;
  }

  /** Reads a UTF-8 string of at most `limit` bytes. */
  text(limit: number): string {
    const bytes = this.bytes(limit);
    try {
      return decoder.decode(bytes);
    } catch {
      throw this.refusal("a string is not valid UTF-8");
    }
  }

  refusal(reason: string): NetError {
    return new NetError("invalid", { tried: `read a ${this.#label} of ${this.#bytes.length} bytes`, reason });
  }
}
