import { fromCString } from "../../lib/formats/bytes.ts";
import { forEachAttribute, malformedReplyError, readAttributes, readU8 } from "../netlink/attribute.ts";
import type { Message, Netlink, Request } from "../netlink/netlink.ts";
import { readRawElements } from "./elements.ts";
import { decodeFieldTypes, formatValue, type SetTypes, valueLength } from "./fields.ts";
import { familyNumber, MESSAGE, messageAttributes, numberAt, startMessage } from "./message.ts";
import type { NftElement, NftRawElement } from "./nftables.ts";

/** Constants from linux/netfilter/nf_tables.h. */
const NFTA_TABLE_NAME = 1;
const NFTA_CHAIN_TABLE = 1;
const NFTA_CHAIN_NAME = 3;
const NFTA_SET_TABLE = 1;
const NFTA_SET_NAME = 2;
const NFTA_SET_FLAGS = 3;
const NFTA_SET_KEY_TYPE = 4;
const NFTA_SET_DATA_TYPE = 6;
const NFTA_ELEMENTS = 3;
const NFTA_ELEMENT_KEY = 1;
const NFTA_ELEMENT_DATA = 2;
const NFTA_ELEMENT_USERDATA = 6;
const NFTA_DATA_VALUE = 1;
const NFTA_DATA_VERDICT = 2;
const NFTA_VERDICT_CODE = 1;
const NFTA_VERDICT_CHAIN = 2;
const NFT_SET_INTERVAL = 0x4;
const NFT_DATA_VERDICT = 0xffffff00;

const VERDICT: Readonly<Record<number, string>> = {
  0: "drop",
  1: "accept",
  [-1]: "continue",
  [-3]: "jump",
  [-4]: "goto",
  [-5]: "return",
};
const EMPTY = new Uint8Array();

/**
 * Reads the types of a set or map. Returns undefined for interval sets and unsupported field types. Throws ENOENT if
 * the set is missing.
 */
export function readSetTypes(socket: Netlink, family: string, table: string, set: string): SetTypes | undefined {
  const message = encodeSetRequest(MESSAGE.getSet, family, table, set);
  return socket.get({ message, tried: () => `list set ${family} ${table} ${set}` }, (reply) => {
    const description = messageAttributes(reply);
    const key = decodeFieldTypes(numberAt(description, NFTA_SET_KEY_TYPE) ?? 0);
    const dataNumber = numberAt(description, NFTA_SET_DATA_TYPE);
    const data = dataNumber === NFT_DATA_VERDICT ? "verdict" : dataNumber && decodeFieldTypes(dataNumber);
    const interval = ((numberAt(description, NFTA_SET_FLAGS) ?? 0) & NFT_SET_INTERVAL) !== 0;
    if (key === undefined || interval || (dataNumber !== undefined && data === undefined)) return undefined;
    return { key, data: data === 0 ? undefined : data };
  });
}

/** Reads the elements of a set or map as text, without duplicates. Throws ENOENT if the set is missing. */
export function readElements(
  socket: Netlink,
  family: string,
  table: string,
  set: string,
  types: SetTypes,
): NftElement[] {
  const request = buildElementsRequest(family, table, set);
  return dumpUntilStable(
    () => socket.dump(request, (reply) => decodeElements(reply, types)).flat(),
    ({ key }) => key.join(" "),
  );
}

/** Reads the raw elements of a set or map, without duplicates. Throws ENOENT if the set is missing. */
export function readAllRawElements(socket: Netlink, family: string, table: string, set: string): NftRawElement[] {
  const request = buildElementsRequest(family, table, set);
  return dumpUntilStable(
    () => socket.dump(request, ({ payload }) => readRawElements(payload)).flat(),
    ({ key }) => key,
  );
}

export function buildElementsRequest(family: string, table: string, set: string): Request {
  return {
    message: encodeSetRequest(MESSAGE.getElements, family, table, set),
    tried: () => `list set ${family} ${table} ${set}`,
  };
}

const ELEMENT_DUMPS = 4;

/**
 * Repeats a dump until it has no duplicates. The kernel resumes a dump by position, and it can resize the set's hash
 * table without flagging the dump as interrupted. Such a dump contains some elements twice and omits other elements. A
 * set updated by traffic may never stabilize. In that case, the function returns the elements from all attempts.
 */
export function dumpUntilStable<T>(dump: () => T[], keyOf: (element: T) => string): T[] {
  const seen = new Map<string, T>();
  for (let attempt = 0; attempt < ELEMENT_DUMPS; attempt++) {
    const elements = dump();
    if (new Set(elements.map(keyOf)).size === elements.length) return elements;
    for (const element of elements) seen.set(keyOf(element), element);
  }
  return [...seen.values()];
}

/** Lists a table's chain names. Throws ENOENT if the table is missing. */
export function readChains(socket: Netlink, family: string, table: string): string[] {
  const tried = () => `list chains of table ${family} ${table}`;
  // Dumping the chains of a missing table succeeds with an empty result.
  requireTable(socket, family, table);
  const message = startMessage(MESSAGE.getChain, familyNumber(family)).attributeText(NFTA_CHAIN_TABLE, table).finish();
  return socket.dump({ message, tried }, (reply) => {
    const attributes = messageAttributes(reply);
    const name = attributes.get(NFTA_CHAIN_NAME);
    const owner = attributes.get(NFTA_CHAIN_TABLE);
    return name !== undefined && owner !== undefined && fromCString(owner) === table ? fromCString(name) : undefined;
  });
}

function encodeSetRequest(type: number, family: string, table: string, set: string): Uint8Array {
  return startMessage(type, familyNumber(family))
    .attributeText(NFTA_SET_TABLE, table)
    .attributeText(NFTA_SET_NAME, set)
    .finish();
}

/** Decodes the elements in one dump message. Exported for the fuzz test. */
export function decodeElements(message: Message, types: SetTypes): NftElement[] {
  const elements: NftElement[] = [];
  const list = messageAttributes(message).get(NFTA_ELEMENTS) ?? EMPTY;
  forEachAttribute(list, 0, (_, bytes) => elements.push(decodeElement(bytes, types)));
  return elements;
}

/**
 * Decodes one element without building an attribute map, which would be slow because a node can have tens of thousands
 * of elements.
 */
function decodeElement(bytes: Uint8Array, { key, data }: SetTypes): NftElement {
  let keyFields: string[] = [];
  let dataFields: string[] = [];
  let comment: string | undefined;
  forEachAttribute(bytes, 0, (type, payload) => {
    if (type === NFTA_ELEMENT_KEY) keyFields = decodeValueFields(payload, key);
    else if (type === NFTA_ELEMENT_DATA)
      dataFields = data === "verdict" ? [decodeVerdict(payload)] : decodeValueFields(payload, data);
    else if (type === NFTA_ELEMENT_USERDATA) comment = decodeComment(payload);
  });
  return { key: keyFields, data: dataFields, comment };
}

function decodeValueFields(bytes: Uint8Array, types: SetTypes["key"] | undefined): string[] {
  let fields: string[] = [];
  forEachAttribute(bytes, 0, (type, value) => {
    if (type !== NFTA_DATA_VALUE || types === undefined) return;
    if (value.length < valueLength(types))
      throw malformedReplyError(`the element key is too short (${value.length} bytes)`);
    fields = formatValue(value, types);
  });
  return fields;
}

function decodeVerdict(bytes: Uint8Array): string {
  const attributes = readAttributes(readAttributes(bytes).get(NFTA_DATA_VERDICT) ?? EMPTY);
  const word = VERDICT[(numberAt(attributes, NFTA_VERDICT_CODE) ?? 0) | 0] ?? "unknown";
  const chain = attributes.get(NFTA_VERDICT_CHAIN);
  return chain === undefined ? word : `${word} ${fromCString(chain)}`;
}

/** Extracts the comment, which is TLV type 0 in the element's user data (libnftnl udata.h). */
function decodeComment(bytes: Uint8Array): string | undefined {
  for (let offset = 0; offset + 2 <= bytes.length; offset += 2 + readU8(bytes, offset + 1)) {
    if (bytes[offset] === 0) return fromCString(bytes.subarray(offset + 2, offset + 2 + readU8(bytes, offset + 1)));
  }
  return undefined;
}

/** Throws ENOENT if the table is missing. */
export function requireTable(socket: Netlink, family: string, table: string): true {
  const message = startMessage(MESSAGE.getTable, familyNumber(family)).attributeText(NFTA_TABLE_NAME, table).finish();
  return socket.get({ message, tried: () => `find table ${family} ${table}` }, () => true);
}
