/** A D-Bus value. Dictionaries are represented as arrays of pairs. */
export type DBusValue = string | number | bigint | boolean | readonly DBusValue[];

/** A method call. */
export interface DBusCall {
  /** Bus name of the target service. */
  readonly destination: string;
  readonly path: string;
  readonly interface: string;
  readonly member: string;
  /** The argument types. By default, strings have type `s` and numbers have type `i`. */
  readonly signature?: string;
  /** A variant is a pair of a signature and a value. */
  readonly arguments: readonly DBusValue[];
}

/** A method return or error reply. */
export interface DBusReply {
  /** Serial number of the call. */
  readonly serial: number;
  /** The error name, or undefined if the call succeeded. */
  readonly error: string | undefined;
  readonly values: readonly DBusValue[];
}

/** Maximum message size in bytes. The specification allows 128 MiB, but the expected replies are a few kilobytes. */
export const MAX_MESSAGE = 1 << 20;
/** D-Bus specification, "Message Protocol": types, flags and header fields. */
const METHOD_CALL = 1;
const METHOD_RETURN = 2;
const ERROR = 3;
/** Prevents the call from activating a service that is not running. */
const NO_AUTO_START = 2;
const PATH = 1;
const INTERFACE = 2;
const MEMBER = 3;
const ERROR_NAME = 4;
const REPLY_SERIAL = 5;
const DESTINATION = 6;
const SIGNATURE = 8;
const FIXED_HEADER = 16;
/** The specification's limit on nested arrays, structures and variants. */
const MAX_DEPTH = 64;

const utf8 = new TextEncoder();
const fromUtf8 = new TextDecoder();

/** Encodes a method call. `serial` must not be 0. */
export function encodeCall(call: DBusCall, serial: number): Uint8Array {
  const body = new Writer();
  const signature =
    call.signature ?? call.arguments.map((argument) => (typeof argument === "string" ? "s" : "i")).join("");
  body.values(signature, call.arguments);
  const fields = new Writer();
  const field = (code: number, type: string, value: string) => {
    fields.align(8);
    fields.u8(code).signature(type);
    if (type === "g") fields.signature(value);
    else fields.text(value);
  };
  field(PATH, "o", call.path);
  field(INTERFACE, "s", call.interface);
  field(MEMBER, "s", call.member);
  field(DESTINATION, "s", call.destination);
  if (signature !== "") field(SIGNATURE, "g", signature);
  const message = new Writer().u8("l".charCodeAt(0)).u8(METHOD_CALL).u8(NO_AUTO_START).u8(1);
  message.u32(body.bytes.length).u32(serial).u32(fields.bytes.length).append(fields.bytes).align(8).append(body.bytes);
  return Uint8Array.from(message.bytes);
}

/**
 * Returns the length of the first message in `bytes`, or undefined if its header is incomplete. Throws if the header is
 * invalid or the message is too large.
 */
export function messageLength(bytes: Uint8Array): number | undefined {
  if (bytes.length < FIXED_HEADER) return undefined;
  const order = String.fromCharCode(bytes[0] ?? 0);
  if (order !== "l" && order !== "B") throw new Error("invalid D-Bus message header");
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const little = order === "l";
  const length = FIXED_HEADER + alignUp(view.getUint32(12, little), 8) + view.getUint32(4, little);
  if (length > MAX_MESSAGE) throw new Error(`D-Bus message is too large (${length} bytes)`);
  return length;
}

/** Decodes a complete message. Returns undefined for signals and calls, and throws if the message is malformed. */
export function decodeReply(message: Uint8Array): DBusReply | undefined {
  const reader = new Reader(message);
  const type = message[1];
  if (type !== METHOD_RETURN && type !== ERROR) return undefined;
  reader.at = FIXED_HEADER - 4;
  const fields = new Map<DBusValue, DBusValue>();
  for (const field of reader.value("a(yv)") as readonly (readonly DBusValue[])[]) {
    const [code, value] = field;
    if (code !== undefined && value !== undefined) fields.set(code, value);
  }
  reader.align(8);
  const name = fields.get(ERROR_NAME);
  return {
    serial: Number(fields.get(REPLY_SERIAL)),
    error: type === ERROR ? String(name) : undefined,
    values: splitSignature(String(fields.get(SIGNATURE) ?? "")).map((each) => reader.value(each)),
  };
}

function alignUp(length: number, to: number): number {
  return Math.ceil(length / to) * to;
}

/** Returns the alignment of an array's first element, which follows the 4-byte length. */
function elementAlignment(type: string): number {
  return /^[({xtd]/.test(type) ? 8 : 4;
}

class Writer {
  readonly bytes: number[] = [];

  /** Writes one value for each complete type in the signature. */
  values(signature: string, values: readonly DBusValue[]): this {
    const types = splitSignature(signature);
    if (types.length !== values.length) throw new Error(`wrong number of values for D-Bus signature ${signature}`);
    for (const [index, value] of values.entries()) this.#value(types[index] ?? "", value);
    return this;
  }

  #value(type: string, value: DBusValue): this {
    if (type === "y") return this.u8(Number(value));
    if (type === "b" || type === "i" || type === "u") return this.u32(Number(value) >>> 0);
    if (type === "s") return this.text(String(value));
    if (typeof value !== "object") throw new Error(`unsupported D-Bus type ${JSON.stringify(type)}`);
    if (type === "v") return this.signature(String(value[0])).values(String(value[0]), value.slice(1));
    if (type.startsWith("a")) return this.#array(type.slice(1), value);
    return this.align(8).values(type.slice(1, -1), value);
  }

  #array(type: string, elements: readonly DBusValue[]): this {
    const lengthAt = this.u32(0).bytes.length - 4;
    const start = this.align(elementAlignment(type)).bytes.length;
    for (const element of elements) this.#value(type, element);
    this.bytes.splice(lengthAt, 4, ...new Writer().u32(this.bytes.length - start).bytes);
    return this;
  }

  align(to: number): this {
    while (this.bytes.length % to !== 0) this.bytes.push(0);
    return this;
  }

  u8(value: number): this {
    this.bytes.push(value);
    return this;
  }

  u32(value: number): this {
    this.align(4).bytes.push(value & 0xff, (value >> 8) & 0xff, (value >> 16) & 0xff, value >>> 24);
    return this;
  }

  text(value: string): this {
    const encoded = utf8.encode(value);
    return this.u32(encoded.length).append(encoded).u8(0);
  }

  signature(value: string): this {
    return this.u8(value.length).append(utf8.encode(value)).u8(0);
  }

  append(bytes: Iterable<number>): this {
    for (const byte of bytes) this.bytes.push(byte);
    return this;
  }
}

/** Size and reader for each fixed-width type. The size is also the alignment. */
const FIXED_WIDTH_TYPES: Readonly<
  Record<string, readonly [bytes: number, read: (view: DataView, at: number, little: boolean) => DBusValue]>
> = {
  y: [1, (view, at) => view.getUint8(at)],
  b: [4, (view, at, little) => view.getUint32(at, little) !== 0],
  n: [2, (view, at, little) => view.getInt16(at, little)],
  q: [2, (view, at, little) => view.getUint16(at, little)],
  i: [4, (view, at, little) => view.getInt32(at, little)],
  u: [4, (view, at, little) => view.getUint32(at, little)],
  x: [8, (view, at, little) => view.getBigInt64(at, little)],
  t: [8, (view, at, little) => view.getBigUint64(at, little)],
  d: [8, (view, at, little) => view.getFloat64(at, little)],
};

class Reader {
  at = 0;
  readonly #view: DataView;
  readonly #bytes: Uint8Array;
  readonly #little: boolean;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#little = bytes[0] === "l".charCodeAt(0);
  }

  align(to: number): void {
    this.at = alignUp(this.at, to);
  }

  /** Reads a value of one complete type. */
  value(type: string, depth = 0): DBusValue {
    if (depth > MAX_DEPTH) throw new Error("D-Bus message is nested too deeply");
    const number = FIXED_WIDTH_TYPES[type];
    if (number !== undefined) {
      const [size, read] = number;
      this.align(size);
      this.at += size;
      return read(this.#view, this.at - size, this.#little);
    }
    if (type === "s" || type === "o") return this.#readString(Number(this.value("u")));
    if (type === "g") return this.#readString(Number(this.value("y")));
    if (type === "v") return this.value(String(this.value("g")), depth + 1);
    if (type.startsWith("a")) return this.#readArray(type.slice(1), depth + 1);
    // An empty structure has no bytes, so an array of them would never end.
    if (!/^[({].+[)}]$/.test(type)) throw new Error(`unsupported D-Bus type ${JSON.stringify(type)}`);
    this.align(8);
    return splitSignature(type.slice(1, -1)).map((each) => this.value(each, depth + 1));
  }

  #readString(length: number): string {
    const start = this.at;
    this.at += length + 1;
    if (this.at > this.#bytes.length) throw new Error("truncated D-Bus message");
    return fromUtf8.decode(this.#bytes.subarray(start, start + length));
  }

  #readArray(type: string, depth: number): DBusValue {
    const length = Number(this.value("u"));
    this.align(elementAlignment(type));
    const end = this.at + length;
    const values: DBusValue[] = [];
    while (this.at < end) values.push(this.value(type, depth));
    return values;
  }
}

/** Splits a signature into complete types. */
function splitSignature(signature: string): string[] {
  const types: string[] = [];
  for (let start = 0; start < signature.length;) {
    let end = start;
    while (signature[end] === "a") end += 1;
    let depth = 0;
    do {
      if (/[({]/.test(signature[end] ?? "")) depth += 1;
      if (/[)}]/.test(signature[end] ?? "")) depth -= 1;
      end += 1;
    } while (depth > 0 && end < signature.length);
    types.push(signature.slice(start, end));
    start = end;
  }
  return types;
}
