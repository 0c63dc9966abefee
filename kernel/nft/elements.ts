import { cString, fromCString } from "../../lib/formats/bytes.ts";
import { forEachAttribute, type MessageWriter, NESTED, readAttributes } from "../netlink/attribute.ts";
import { NLM_F_CREATE, NLM_F_EXCL, type Request } from "../netlink/netlink.ts";
import { LIST_ELEMENT } from "./expression.ts";
import { FAMILY_HEADER, MESSAGE, startMessage } from "./message.ts";
import type { NftElementsChange, NftRawElement } from "./nftables.ts";

// Encodes and decodes set elements in the kernel's format, avoiding the cost of nft syntax for tables with tens of
// thousands of elements. Constants are from linux/netfilter/nf_tables.h.

const LIST_TABLE = 1;
const LIST_SET = 2;
const LIST_ELEMENTS = 3;
const ELEMENT_KEY = 1;
const ELEMENT_DATA = 2;
const ELEMENT_EXPIRATION = 5;
const ELEMENT_USERDATA = 6;
const ELEMENT_EXPRESSION = 7;
const DATA_VALUE = 1;
const EXPRESSION_DATA = 2;
const COUNTER_BYTES = 1;
const COUNTER_PACKETS = 2;
/** Leaves room for one more element in the buffer of `MessageWriter`. */
const MESSAGE_LIMIT = 60_000;

/** A set or map, and what to do with some of its elements. */
export interface ElementsTarget {
  readonly do: NftElementsChange["do"];
  readonly family: number;
  readonly table: string;
  readonly set: string;
}

/** Encodes element changes as the requests of one batch. */
export function buildElementRequests(
  family: number,
  table: string,
  changes: readonly NftElementsChange[],
  tried: (change: NftElementsChange) => string,
): Request[] {
  return changes.flatMap((change) => {
    const messages = encodeElementLists(
      { do: change.do, family, table, set: change.set },
      change.elements,
      writeElement,
    );
    return messages.map((message) => ({ message, tried: () => tried(change) }));
  });
}

/** Spreads elements over as few messages as possible. `write` adds the attributes of one element. */
export function encodeElementLists<T>(
  target: ElementsTarget,
  elements: readonly T[],
  write: (writer: MessageWriter, element: T) => void,
): Uint8Array[] {
  const [type, flags] =
    target.do === "create" ? [MESSAGE.newElements, NLM_F_CREATE | NLM_F_EXCL] : [MESSAGE.deleteElements, 0];
  const messages: Uint8Array[] = [];
  let next = 0;
  const writeNext = (writer: MessageWriter): void => write(writer, elements[next++] as T);
  const writeList = (list: MessageWriter): void => {
    while (next < elements.length && list.size < MESSAGE_LIMIT) list.nest(LIST_ELEMENT, writeNext);
  };
  while (next < elements.length) {
    const writer = startMessage(type, target.family, flags);
    writer.attributeText(LIST_TABLE, target.table).attributeText(LIST_SET, target.set);
    messages.push(writer.nest(LIST_ELEMENTS | NESTED, writeList).finish());
  }
  return messages;
}

function writeElement(writer: MessageWriter, { key, data, comment }: NftRawElement): void {
  writer.nest(ELEMENT_KEY | NESTED, (value) => value.attribute(DATA_VALUE, Uint8Array.fromHex(key)));
  if (data !== undefined)
    writer.nest(ELEMENT_DATA | NESTED, (value) => value.attribute(DATA_VALUE, Uint8Array.fromHex(data)));
  if (comment !== undefined) writer.attribute(ELEMENT_USERDATA, encodeComment(comment));
}

/** Encodes a comment as user data (libnftnl udata.h): type 0, length and a NUL-terminated string. */
export function encodeComment(comment: string): Uint8Array {
  const bytes = cString(comment);
  const data = new Uint8Array(bytes.length + 2);
  data[1] = bytes.length;
  data.set(bytes, 2);
  return data;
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
  const list = readAttributes(payload, FAMILY_HEADER).get(LIST_ELEMENTS);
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
    if (type === DATA_VALUE) value = bytes.toHex();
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
