import { cString, fromCString, toHex } from "../../lib/bytes.ts";
import { forEachAttribute, HEADER_LENGTH, readAttributes } from "../attribute.ts";
import { NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST, type Request } from "../netlink.ts";
import type { NftElementsChange, NftRawElement } from "./nftables.ts";

// Encodes and decodes set elements in the kernel's format, avoiding the cost of nft syntax for tables with tens of
// thousands of elements. Constants are from linux/netfilter/nfnetlink.h and nf_tables.h.

const SUBSYSTEM = 10 << 8;
const NEWSETELEM = SUBSYSTEM | 12;
const DELSETELEM = SUBSYSTEM | 14;
const NESTED = 0x8000;
const LIST_TABLE = 1;
const LIST_SET = 2;
const LIST_ELEMENTS = 3;
const LIST_ELEMENT = 1;
const ELEMENT_KEY = 1;
const ELEMENT_DATA = 2;
const ELEMENT_EXPIRATION = 5;
const ELEMENT_USERDATA = 6;
const ELEMENT_EXPRESSION = 7;
const DATA_VALUE = 1;
const EXPRESSION_DATA = 2;
const COUNTER_BYTES = 1;
const COUNTER_PACKETS = 2;
/** Length of an attribute's header, and of struct nfgenmsg. */
const ATTRIBUTE_HEADER = 4;
/** Attribute lengths are 16 bits, so longer element lists are split across messages. */
const LIST_LIMIT = 60_000;

/** Encodes element changes as the requests of one batch. */
export function buildElementRequests(
  family: number,
  table: string,
  changes: readonly NftElementsChange[],
  tried: (change: NftElementsChange) => string,
): Request[] {
  const requests: Request[] = [];
  for (const change of changes) {
    for (let start = 0; start < change.elements.length; ) {
      const { message, end } = encodeElementList(family, table, change, start);
      requests.push({ message, tried: () => tried(change) });
      start = end;
    }
  }
  return requests;
}

/** Encodes as many elements as fit in one message, beginning at `start`. */
function encodeElementList(
  family: number,
  table: string,
  change: NftElementsChange,
  start: number,
): { readonly message: Uint8Array; readonly end: number } {
  const { elements } = change;
  const names = [cString(table), cString(change.set)] as const;
  let end = start;
  let length = 0;
  for (let next = elements[end]; next !== undefined; next = elements[++end]) {
    const added = elementLength(next);
    if (length + added > LIST_LIMIT && end > start) break;
    length += added;
  }
  const head =
    HEADER_LENGTH +
    ATTRIBUTE_HEADER +
    paddedLength(names[0].length) +
    paddedLength(names[1].length) +
    3 * ATTRIBUTE_HEADER;
  const writer = new Writer(head + length);
  const creating = change.do === "create";
  writer.header(creating ? NEWSETELEM : DELSETELEM, NLM_F_REQUEST | (creating ? NLM_F_CREATE | NLM_F_EXCL : 0), family);
  writer.attribute(LIST_TABLE, names[0]);
  writer.attribute(LIST_SET, names[1]);
  writer.open(LIST_ELEMENTS | NESTED, length);
  for (let index = start; index < end; index++) {
    const element = elements[index];
    if (element !== undefined) writeElement(writer, element);
  }
  return { message: writer.bytes, end };
}

function elementLength({ key, data, comment }: NftRawElement): number {
  return (
    ATTRIBUTE_HEADER +
    valueLength(key) +
    (data === undefined ? 0 : valueLength(data)) +
    (comment === undefined ? 0 : ATTRIBUTE_HEADER + paddedLength(comment.length + 3))
  );
}

/** Returns the encoded size of a hexadecimal value in bytes, including its two nested attribute headers. */
function valueLength(value: string): number {
  return 2 * ATTRIBUTE_HEADER + paddedLength(value.length / 2);
}

function writeElement(writer: Writer, element: NftRawElement): void {
  const { key, data, comment } = element;
  writer.open(LIST_ELEMENT | NESTED, elementLength(element) - ATTRIBUTE_HEADER);
  writer.value(ELEMENT_KEY, key);
  if (data !== undefined) writer.value(ELEMENT_DATA, data);
  if (comment !== undefined) writer.comment(comment);
}

function paddedLength(length: number): number {
  return (length + 3) & ~3;
}

/** Writes a message of known length. */
class Writer {
  readonly bytes: Buffer;
  private readonly view: DataView;
  private offset = 0;

  constructor(length: number) {
    this.bytes = Buffer.alloc(length);
    this.view = new DataView(this.bytes.buffer, this.bytes.byteOffset, length);
  }

  header(type: number, flags: number, family: number): void {
    this.view.setUint32(0, this.bytes.length, true);
    this.view.setUint16(4, type, true);
    this.view.setUint16(6, flags, true);
    this.bytes[HEADER_LENGTH] = family;
    this.offset = HEADER_LENGTH + ATTRIBUTE_HEADER;
  }

  /** Writes an attribute header for a payload of `length` bytes. */
  open(type: number, length: number): void {
    this.view.setUint16(this.offset, ATTRIBUTE_HEADER + length, true);
    this.view.setUint16(this.offset + 2, type, true);
    this.offset += ATTRIBUTE_HEADER;
  }

  attribute(type: number, payload: Uint8Array): void {
    this.open(type, payload.length);
    this.bytes.set(payload, this.offset);
    this.offset += paddedLength(payload.length);
  }

  /** Writes an ASCII comment as user data (libnftnl udata.h): type 0, length and a NUL-terminated string. */
  comment(text: string): void {
    this.open(ELEMENT_USERDATA, text.length + 3);
    this.bytes[this.offset + 1] = text.length + 1;
    this.bytes.write(text, this.offset + 2, "latin1");
    this.offset += paddedLength(text.length + 3);
  }

  /** Writes a hex-encoded value inside two nested attributes. */
  value(type: number, digits: string): void {
    const length = digits.length / 2;
    this.open(type | NESTED, ATTRIBUTE_HEADER + paddedLength(length));
    this.open(DATA_VALUE, length);
    this.bytes.write(digits, this.offset, length, "hex");
    this.offset += paddedLength(length);
  }
}

/** Decodes the elements in one dump message. */
export function readRawElements(payload: Uint8Array): NftRawElement[] {
  return mapElements(payload, readElement);
}

/** An element of a set with a timeout. */
export interface NftTimedElement extends NftRawElement {
  /** The time until the element expires. */
  readonly expiresMs: number;
  /** The byte count, or 0 if the set has no counters. */
  readonly bytes: number;
}

export function readTimedElements(payload: Uint8Array): NftTimedElement[] {
  return mapElements(payload, (bytes) => {
    const element = { key: "", packets: 0, bytes: 0, expiresMs: 0 };
    forEachAttribute(bytes, 0, (type, value) => {
      if (type === ELEMENT_KEY) element.key = readValue(value);
      else if (type === ELEMENT_EXPIRATION) element.expiresMs = readBigEndian64(value) ?? 0;
      else if (type === ELEMENT_EXPRESSION) Object.assign(element, readCounter(value));
    });
    return element;
  });
}

function mapElements<T>(payload: Uint8Array, read: (bytes: Uint8Array) => T): T[] {
  const elements: T[] = [];
  const list = readAttributes(payload, ATTRIBUTE_HEADER).get(LIST_ELEMENTS);
  if (list !== undefined) forEachAttribute(list, 0, (_, bytes) => elements.push(read(bytes)));
  return elements;
}

function readElement(bytes: Uint8Array): NftRawElement {
  let key = "";
  let data: string | undefined;
  let comment: string | undefined;
  let packets: number | undefined;
  let expiresMs: number | undefined;
  forEachAttribute(bytes, 0, (type, payload) => {
    if (type === ELEMENT_KEY) key = readValue(payload);
    else if (type === ELEMENT_DATA) data = readValue(payload);
    else if (type === ELEMENT_USERDATA && payload[0] === 0) comment = fromCString(payload.subarray(2));
    else if (type === ELEMENT_EXPRESSION) packets = readCounter(payload).packets;
    else if (type === ELEMENT_EXPIRATION) expiresMs = readBigEndian64(payload);
  });
  return {
    key,
    ...(data === undefined ? {} : { data }),
    ...(comment === undefined ? {} : { comment }),
    ...(packets === undefined ? {} : { packets }),
    ...(expiresMs === undefined ? {} : { expiresMs }),
  };
}

function readValue(payload: Uint8Array): string {
  let value = "";
  forEachAttribute(payload, 0, (type, bytes) => {
    if (type === DATA_VALUE) value = toHex(bytes);
  });
  return value;
}

/** Counters are 64-bit big-endian integers, but in practice always fit in a JavaScript number. */
function readCounter(payload: Uint8Array): { packets?: number; bytes?: number } {
  const counter: { packets?: number; bytes?: number } = {};
  forEachAttribute(payload, 0, (outerType, data) => {
    if (outerType !== EXPRESSION_DATA) return;
    forEachAttribute(data, 0, (type, value) => {
      const number = readBigEndian64(value);
      if (number !== undefined && type === COUNTER_PACKETS) counter.packets = number;
      else if (number !== undefined && type === COUNTER_BYTES) counter.bytes = number;
    });
  });
  return counter;
}

export function readBigEndian64(bytes: Uint8Array | undefined): number | undefined {
  if (bytes === undefined || bytes.length < 8) return undefined;
  return bytes.subarray(0, 8).reduce((value, byte) => value * 256 + byte, 0);
}
