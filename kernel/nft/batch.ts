import { HEADER_LENGTH, MessageWriter, NESTED, readU16 } from "../netlink/attribute.ts";
import { NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST, type Request } from "../netlink/netlink.ts";
import { encodeComment } from "./elements.ts";
import { attributes, LIST_ELEMENT, textAttribute, u32, u64, valueAttribute, type Write } from "./expression.ts";
import { concatenationNumber, type FieldType, type SetTypes, valueLength } from "./fields.ts";
import { FAMILY_HEADER, familyNumber, MESSAGE, SUBSYSTEM, startMessage } from "./message.ts";

// The messages of a transaction (linux/netfilter/nfnetlink.h and nf_tables.h). The encoding matches libnftables, so nft
// can list and modify the resulting objects.

const BATCH_BEGIN = 0x10;
const BATCH_END = 0x11;
/** Only the creating socket may change the table, which disappears when that socket closes (Linux 5.12). */
export const TABLE_IS_OWNED = 0x2;
/** An owned table stays after its socket closes (Linux 6.9). */
export const TABLE_IS_PERSISTENT = 0x4;
const SET_FLAG = { map: 0x8, timeout: 0x10, dynamic: 0x20 } as const;
const VERDICT_TYPE = 0xffffff00;
const POLICY_ACCEPT = 1;

const HOOK = { ingress: 0, prerouting: 0, input: 1, forward: 2, output: 3, postrouting: 4 } as const;

export interface TableName {
  readonly family: string;
  readonly name: string;
}

/** The message types that need only the name of an object, and the attribute that holds the name. */
const BY_NAME = {
  "flush chain": [MESSAGE.deleteRule, 2],
  "delete chain": [MESSAGE.deleteChain, 3],
  "flush set": [MESSAGE.deleteElements, 2],
  "delete set": [MESSAGE.deleteSet, 2],
} as const;

/** Returns the messages that begin and end a batch. */
export function encodeBatchFrame(): readonly [Uint8Array, Uint8Array] {
  // The subsystem is a 16-bit number in network byte order.
  const frame = (type: number) => new MessageWriter(type, NLM_F_REQUEST).u8(0).u8(0).u16(SUBSYSTEM).finish();
  return [frame(BATCH_BEGIN), frame(BATCH_END)];
}

function encodeMessage(type: number, flags: number, table: TableName, ...writes: (Write | undefined)[]): Uint8Array {
  const writer = startMessage(type, familyNumber(table.family), flags).attributeText(1, table.name);
  for (const write of writes) write?.(writer);
  return writer.finish();
}

function nested(type: number, write: Write): Write {
  return (writer) => writer.nest(type | NESTED, write);
}

/** Encodes the creation of a table with `TABLE_IS_…` flags. */
export function encodeTable(family: string, name: string, flags: number): Request {
  const message = encodeMessage(MESSAGE.newTable, 0, { family, name }, u32(2, flags));
  return { message, tried: () => `add nftables table ${family} ${name}` };
}

export function encodeTableRemoval(family: string, name: string): Request {
  const message = encodeMessage(MESSAGE.deleteTable, 0, { family, name });
  return { message, tried: () => `delete nftables table ${family} ${name}` };
}

export function encodeTableFlush(table: TableName): Uint8Array {
  return encodeMessage(MESSAGE.deleteRule, 0, table);
}

export function encodeByName(action: keyof typeof BY_NAME, table: TableName, name: string): Uint8Array {
  const [type, attribute] = BY_NAME[action];
  return encodeMessage(type, 0, table, textAttribute(attribute, name));
}

interface BaseChain {
  readonly type: string;
  readonly name: keyof typeof HOOK;
  readonly priority: number;
  readonly device?: string | undefined;
  readonly keepsPolicy?: boolean;
}

export function encodeChain(table: TableName, name: string, base: BaseChain | undefined): Uint8Array {
  return encodeMessage(MESSAGE.newChain, NLM_F_CREATE, table, textAttribute(3, name), base && encodeHook(table, base));
}

function encodeHook({ family }: TableName, { type, name, priority, device, keepsPolicy }: BaseChain): Write {
  // The ARP family has only the hooks input (0) and output (1).
  const number = family === "arp" ? Number(name === "output") : HOOK[name];
  const hook = attributes(
    u32(1, number),
    u32(2, priority),
    device === undefined ? undefined : textAttribute(3, device),
  );
  return attributes(textAttribute(7, type), nested(4, hook), keepsPolicy ? undefined : u32(5, POLICY_ACCEPT));
}

export function encodeRule(
  table: TableName,
  chain: string,
  expressions: readonly Write[],
  position: "first" | "last",
  comment: string | undefined,
): Uint8Array {
  const flags = NLM_F_CREATE | (position === "first" ? 0 : NLM_F_APPEND);
  const contents = attributes(nested(4, attributes(...expressions)), commentAttribute(7, comment));
  return encodeMessage(MESSAGE.newRule, flags, table, textAttribute(2, chain), contents);
}

function commentAttribute(type: number, comment: string | undefined): Write | undefined {
  return comment === undefined ? undefined : (writer) => writer.attribute(type, encodeComment(comment));
}

interface DynamicSet {
  readonly size?: number;
  readonly timeoutSeconds?: number;
}

export function encodeSet(table: TableName, name: string, { key, data }: SetTypes, dynamic?: DynamicSet): Uint8Array {
  const { size, timeoutSeconds } = dynamic ?? {};
  const flags = (data ? SET_FLAG.map : 0) | (dynamic ? SET_FLAG.dynamic : 0) | (timeoutSeconds ? SET_FLAG.timeout : 0);
  const [dataType, dataBytes] =
    typeof data === "object" ? [concatenationNumber(data), valueLength(data)] : [VERDICT_TYPE, 0];
  return encodeMessage(
    MESSAGE.newSet,
    NLM_F_CREATE,
    table,
    textAttribute(2, name),
    attributes(u32(3, flags), u32(4, concatenationNumber(key)), u32(5, valueLength(key))),
    data && attributes(u32(6, dataType), u32(7, dataBytes)),
    size === undefined ? undefined : nested(9, u32(1, size)),
    // The kernel requires an ID, although all other messages refer to the set by name.
    u32(10, 1),
    timeoutSeconds ? u64(11, timeoutSeconds * 1000) : undefined,
    (writer) => writer.attribute(13, encodeSetUserData(key, data !== undefined)),
  );
}

/** Encodes the byte orders that nft needs to print values, as TLV records (libnftnl udata.h). */
function encodeSetUserData(key: readonly FieldType[], map: boolean): Uint8Array {
  const [only] = key;
  const order = key.length === 1 && only !== undefined ? only.order : 0;
  return new Uint8Array([0, 4, order, 0, 0, 0, ...(map ? [1, 4, 0, 0, 0, 0] : [])]);
}

/** `data` writes attribute 2 of a map element. Creating an existing element fails. */
export function encodeElement(
  action: "create" | "delete",
  table: TableName,
  set: string,
  {
    key,
    data,
    comment,
  }: { readonly key: Uint8Array; readonly data?: Write | undefined; readonly comment?: string | undefined },
): Uint8Array {
  const [type, flags] =
    action === "create" ? [MESSAGE.newElements, NLM_F_CREATE | NLM_F_EXCL] : [MESSAGE.deleteElements, 0];
  const element = attributes(valueAttribute(1, key), data, commentAttribute(6, comment));
  return encodeMessage(type, flags, table, textAttribute(2, set), nested(3, nested(LIST_ELEMENT, element)));
}

/** Returns the same request for another table. The first attribute of every nf_tables request names its table. */
export function redirectRequest({ message, tried }: Request, table: string): Request {
  const start = HEADER_LENGTH + FAMILY_HEADER;
  const name = new MessageWriter(0, 0).attributeText(1, table).finish().subarray(HEADER_LENGTH);
  const rest = message.subarray(start + ((readU16(message, start) + 3) & ~3));
  const redirected = Buffer.concat([message.subarray(0, start), name, rest]);
  redirected.writeUInt32LE(redirected.length);
  return { message: redirected, tried };
}
