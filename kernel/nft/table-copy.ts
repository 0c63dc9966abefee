import { cString } from "../../lib/bytes.ts";
import { type Attributes, forEachAttribute, HEADER_LENGTH, readAttributes } from "../attribute.ts";
import { type Netlink, NLM_F_APPEND, NLM_F_CREATE, NLM_F_REQUEST, type Request } from "../netlink.ts";
import { buildElementsRequest, dumpUntilStable, familyNumber } from "./dump.ts";
import { NESTED } from "./expression.ts";
import { createReader, messageAttributes, numberAt, textAt } from "./outline.ts";

// The kernel describes an object with the attributes that create it, so a copy needs no knowledge of the rules.
// Constants are from linux/netfilter/nf_tables.h.

const SUBSYSTEM = 10 << 8;
/** The message types of each object, and the attributes to copy. The others are handles and statistics. */
const CHAIN = { create: 3, get: 4, attributes: [1, 3, 4, 5, 7, 12] } as const;
const RULE = { create: 6, get: 7, attributes: [1, 2, 5, 7] } as const;
const SET = { create: 9, get: 10, attributes: [1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 13, 17, 18] } as const;
const CREATE_ELEMENTS = 12;
const RULE_EXPRESSIONS = 4;
const EXPRESSION = { name: 1, data: 2 } as const;
const DYNSET_TIMEOUT = 6;
const SET_NAME = 2;
const SET_ID = 10;
const LIST = { table: 1, set: 2, elements: 3, element: 1 } as const;
const ELEMENT = { key: 1, flags: 3, keyEnd: 10 } as const;
const ELEMENT_ENDS_INTERVAL = 0x1;
/** Keeps a list below the 64 KiB of an attribute, even with the longest keys and comments. */
const ELEMENTS_PER_MESSAGE = 64;
const EMPTY = new Uint8Array();

/** Returns the requests that create a table's chains, sets, elements and rules again, with their counters. */
export function readTableCopy(socket: Netlink, family: string, table: string): Request[] {
  const { dump } = createReader(socket, familyNumber(family), table);
  const encode = (type: number, attributes: readonly Uint8Array[]): Request => ({
    message: encodeMessage(SUBSYSTEM | type, familyNumber(family), attributes),
    tried: () => `copy nftables table ${family} ${table}`,
  });
  const sets = dump(SUBSYSTEM | SET.get, (set) => ({
    name: textAt(set, SET_NAME),
    attributes: pick(set, SET.attributes),
  }));
  const requests = dump(SUBSYSTEM | CHAIN.get, (chain) => encode(CHAIN.create, pick(chain, CHAIN.attributes)));
  for (const { name, attributes } of sets) {
    // An ID is mandatory, but rules and elements find their set by its name.
    requests.push(encode(SET.create, [...attributes, encodeAttribute(SET_ID, new Uint8Array(4))]));
    const names = [encodeAttribute(LIST.table, cString(table)), encodeAttribute(LIST.set, cString(name))];
    const elements = readSortedElements(socket, buildElementsRequest(family, table, name));
    for (let start = 0; start < elements.length; start += ELEMENTS_PER_MESSAGE) {
      const list = Buffer.concat(elements.slice(start, start + ELEMENTS_PER_MESSAGE));
      requests.push(encode(CREATE_ELEMENTS, [...names, encodeAttribute(LIST.elements | NESTED, list)]));
    }
  }
  // A rule freezes the anonymous sets that it uses, so the rules come last.
  const copyRule = (rule: Attributes) => encode(RULE.create, [...pick(rule, RULE.attributes), copyExpressions(rule)]);
  return [...requests, ...dump(SUBSYSTEM | RULE.get, copyRule)];
}

/** The kernel describes every set update with a timeout, but refuses one, even of 0, for a set without timeouts. */
function copyExpressions(rule: Attributes): Uint8Array {
  const expressions: Uint8Array[] = [];
  forEachAttribute(rule.get(RULE_EXPRESSIONS) ?? EMPTY, 0, (type, bytes) => {
    const expression = readAttributes(bytes);
    const isUpdate = textAt(expression, EXPRESSION.name) === "dynset";
    const fields: Uint8Array[] = [];
    forEachAttribute(expression.get(EXPRESSION.data) ?? EMPTY, 0, (field, value) => {
      const isNoTimeout = isUpdate && field === DYNSET_TIMEOUT && value.every((byte) => byte === 0);
      if (!isNoTimeout) fields.push(encodeAttribute(field, value));
    });
    const data = encodeAttribute(EXPRESSION.data | NESTED, Buffer.concat(fields));
    expressions.push(encodeAttribute(type | NESTED, Buffer.concat([...pick(expression, [EXPRESSION.name]), data])));
  });
  return encodeAttribute(RULE_EXPRESSIONS | NESTED, Buffer.concat(expressions));
}

/** The kernel accepts intervals only in ascending order, with the end of one before the start of an adjacent one. */
function readSortedElements(socket: Netlink, request: Request): Uint8Array[] {
  const decode = (list: Uint8Array | undefined) => {
    const elements: { readonly order: string; readonly encoded: Uint8Array }[] = [];
    forEachAttribute(list ?? EMPTY, 0, (_type, bytes) => {
      const element = readAttributes(bytes);
      const isEnd = ((numberAt(element, ELEMENT.flags) ?? 0) & ELEMENT_ENDS_INTERVAL) !== 0;
      const order = [element.get(ELEMENT.key)?.toHex(), element.get(ELEMENT.keyEnd)?.toHex(), isEnd ? 0 : 1].join();
      elements.push({ order, encoded: encodeAttribute(LIST.element | NESTED, bytes) });
    });
    return elements;
  };
  const read = () => socket.dump(request, (reply) => decode(messageAttributes(reply).get(LIST.elements))).flat();
  return dumpUntilStable(read, ({ order }) => order)
    .sort((a, b) => (a.order < b.order ? -1 : 1))
    .map(({ encoded }) => encoded);
}

function pick(attributes: Attributes, types: readonly number[]): Uint8Array[] {
  return types.flatMap((type) => {
    const payload = attributes.get(type);
    return payload === undefined ? [] : [encodeAttribute(type, payload)];
  });
}

/** Rules and element lists can exceed the buffer of `MessageWriter`. */
function encodeAttribute(type: number, payload: Uint8Array): Uint8Array {
  const bytes = Buffer.alloc((4 + payload.length + 3) & ~3);
  bytes.writeUInt16LE(4 + payload.length, 0);
  bytes.writeUInt16LE(type, 2);
  bytes.set(payload, 4);
  return bytes;
}

function encodeMessage(type: number, family: number, attributes: readonly Uint8Array[]): Uint8Array {
  const message = Buffer.concat([new Uint8Array(HEADER_LENGTH), Uint8Array.of(family, 0, 0, 0), ...attributes]);
  message.writeUInt32LE(message.length, 0);
  message.writeUInt16LE(type, 4);
  message.writeUInt16LE(NLM_F_REQUEST | NLM_F_CREATE | NLM_F_APPEND, 6);
  return message;
}
