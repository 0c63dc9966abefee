import type { Family } from "../../../lib/address.ts";
import { NESTED } from "../../netlink/attribute.ts";
import {
  attributes,
  bitwise,
  compare,
  expression,
  hostU32,
  immediate,
  integerExpression,
  NFPROTO,
  REG_1,
  REG32_FIRST,
  textAttribute,
  u32,
  u64,
  valueAttribute,
  type Write,
} from "../../nft/expression.ts";
import type { CONNTRACK_LABELS } from "../identifiers.ts";
import {
  DIRECTION,
  MARK,
  type Mark,
  ORIGINAL_DESTINATION_PORT,
  PORTS,
  randomNumber,
  TRANSLATED_CLIENT,
  TRANSLATED_CLIENT_PORT,
} from "./agent-fields.ts";
import {
  type AddressField,
  DESTINATION,
  INPUT_LINK,
  IP_KEYWORD,
  integerField,
  loadPayload,
  ORIGINAL_DESTINATION,
  OUTPUT_LINK,
  PROTOCOL,
  protocolNumber,
} from "./fields.ts";
import { is, NAT_TYPES } from "./statements.ts";
import {
  type DirectField,
  type DirectRule,
  type DirectStatement,
  directStatement,
  encodeGuards,
  encodeLoads,
  encodingOf,
  type Field,
  fieldStatement,
  formatKey,
  type Key,
  type Statement,
  textStatement,
} from "./syntax.ts";

// The statements that the CNI plugins do not load. Constants are from linux/netfilter/nf_tables.h.

const [META_KEY, META_SOURCE_REGISTER, META_MARK] = [2, 3, 3];
const TCP_FLAG_BITS = { syn: 0x02, rst: 0x04, ack: 0x10 } as const;
const TCP_FLAGS = integerField("tcp flags", {
  bytes: 1,
  load: loadPayload("transport", 13, 1),
  protocol: protocolNumber("tcp"),
});
const DYNSET_UPDATE = 1;
const REJECT_TCP_RESET = 1;
const META_NFTRACE = 12;

type TcpFlag = keyof typeof TCP_FLAG_BITS;
type Label = (typeof CONNTRACK_LABELS)[keyof typeof CONNTRACK_LABELS];

/** Matches a field in network byte order against an inclusive range. */
export function isBetween<Value, Result extends Statement>(
  field: Field<Value, Result>,
  first: NoInfer<Value>,
  last: NoInfer<Value>,
): Result {
  const [low, high] = [field.format(first), field.format(last)];
  if (low === high) return is(field, first);
  return fieldStatement([field], `${field.text} ${low}-${high}`, (scope) => [
    ...encodeLoads([field], scope),
    compare("atLeast", encodingOf(field).encode(first).bytes),
    compare("atMost", encodingOf(field).encode(last).bytes),
  ]);
}

export function isAtLeast({ text }: Field<number>, value: number): Statement {
  return textStatement(`${text} >= ${value}`);
}

export function isLinkPair(pairs: readonly (readonly [input: string, output: string])[]): Statement {
  const keys = pairs.map(([input, output]) => `${INPUT_LINK.format(input)} . ${OUTPUT_LINK.format(output)}`);
  return textStatement(`${formatKey([INPUT_LINK, OUTPUT_LINK])} { ${keys.join(", ")} }`);
}

/** Matches one in `rate` packets, at random. */
export function isSampled(rate: number): Statement {
  return textStatement(`${randomNumber(rate).text} == 0`);
}

function matchBits(field: DirectField<number>, text: string, mask: number, isEqual: boolean, value: number) {
  const { encode } = encodingOf(field);
  return directStatement(`${field.text} & ${text}`, (scope) => [
    ...encodeLoads([field], scope),
    bitwise(encode(mask).bytes),
    compare(isEqual ? "equal" : "unequal", encode(value).bytes),
  ]);
}

export function hasAnyBit(field: DirectField<number>, bits: number): DirectStatement {
  return matchBits(field, `${bits} != 0`, bits, false, 0);
}

/** Matches a TCP packet by the flags that it has among those in `mask`. */
export function hasTcpFlags(mask: readonly TcpFlag[], operator: "==" | "!=", set: readonly TcpFlag[]): DirectStatement {
  const toBits = (flags: readonly TcpFlag[]) => flags.reduce((sum, flag) => sum | TCP_FLAG_BITS[flag], 0);
  const text = `${mask.length > 1 ? `(${mask.join(" | ")})` : mask.join()} ${operator} ${set.join(" | ") || 0}`;
  return matchBits(TCP_FLAGS, text, toBits(mask), operator === "==", toBits(set));
}

export function hasDirection(direction: "original" | "reply"): DirectStatement {
  return is(DIRECTION, direction);
}

export function lacksStatus(status: "assured" | "confirmed" | "dnat"): Statement {
  return textStatement(`ct status & ${status} == 0`);
}

export const hasLabel = (label: Label): Statement => textStatement(`ct label & ${label} == ${label}`);
export const lacksLabel = (label: Label): Statement => textStatement(`ct label & ${label} != ${label}`);
export const setLabel = (label: Label): Statement => textStatement(`ct label set ${label}`);

export const hasMark = (bit: Mark): Statement => textStatement(`${MARK.text} & ${bit} == ${bit}`);
export const setMark = (bit: Mark): Statement => textStatement(`${MARK.text} set ${MARK.text} | ${bit}`);

export function clearMark(bits: Mark): DirectStatement {
  const mask = ~bits >>> 0;
  return directStatement(`${MARK.text} set ${MARK.text} & ${mask}`, (scope) => [
    ...encodeLoads([MARK], scope),
    bitwise(hostU32(mask)),
    expression("meta", attributes(u32(META_KEY, META_MARK), u32(META_SOURCE_REGISTER, REG_1))),
  ]);
}

/** Matches the packets within a rate. A burst can use the allowance of one second. */
export function isWithinRate(perSecond: number): DirectStatement {
  return directStatement(`limit rate ${perSecond}/second burst ${perSecond} packets`, () => [
    expression("limit", attributes(u64(1, perSecond), u64(2, 1), u32(3, perSecond))),
  ]);
}

export function exceedsRate(unit: "packets" | "bytes", perSecond: number, burst: number): Statement {
  return textStatement(`limit rate over ${perSecond}${unit === "bytes" ? " bytes" : ""}/second burst ${burst} ${unit}`);
}

/** Continues in the chain of the field's value. If the value has none, the next rule applies. */
export function gotoByValue<Value>(
  { text, format }: Field<Value>,
  chains: readonly (readonly [value: NoInfer<Value>, chain: string])[],
): Statement {
  return textStatement(`${text} vmap { ${chains.map(([key, chain]) => `${format(key)} : goto ${chain}`).join(", ")} }`);
}

/** Adds the key to a dynamic set, unless the set has it. A full set ends the rule, so no verdict may follow. */
export function addToSet(key: Key, set: string): Statement {
  return textStatement(`add @${set} { ${formatKey(key)} }`);
}

function update<Result extends Statement>(fields: Key<Result>, set: string, element: string, options?: Write): Result {
  return fieldStatement(fields, `update @${set} { ${element} }`, (scope) => [
    ...encodeLoads(fields, scope),
    expression("dynset", attributes(textAttribute(1, set), u32(3, DYNSET_UPDATE), u32(4, REG_1), options)),
  ]);
}

/** Like {@link addToSet}, but also restarts the element's timeout. */
export function updateSet<Result extends Statement>(key: Key<Result>, set: string): Result {
  return update(key, set, formatKey(key));
}

/** Like {@link updateSet}, but also counts the packet in the element. */
export function countInSet<Result extends Statement>(key: Key<Result>, set: string): Result {
  return update(key, set, `${formatKey(key)} counter`, (writer) =>
    writer.nest(7 | NESTED, textAttribute(1, "counter")),
  );
}

/** Like {@link updateSet}, for a map. */
export function updateMap(
  key: Key<DirectStatement>,
  data: Key<DirectStatement>,
  map: string,
  timeoutSeconds: number,
): DirectStatement {
  const dataRegister = key.reduce((next, field) => next + ((encodingOf(field).bytes + 3) >> 2), REG32_FIRST);
  const element = `${formatKey(key)} timeout ${timeoutSeconds}s : ${formatKey(data)}`;
  return update([...key, ...data], map, element, attributes(u32(5, dataRegister), u64(6, timeoutSeconds * 1000)));
}

function encodeStore(field: Field): Write {
  const { store } = encodingOf(field);
  if (store === undefined) throw new Error(`${field.text} is read-only`);
  return store;
}

/** Overwrites a field of the packet, and updates its checksums. */
export function setField<Value, Result extends Statement>(field: Field<Value, Result>, value: NoInfer<Value>): Result {
  return fieldStatement([field], `${field.text} set ${field.format(value)}`, (scope) => [
    ...encodeGuards(encodingOf(field), scope),
    immediate(REG_1, valueAttribute(2, encodingOf(field).encode(value).bytes)),
    encodeStore(field),
  ]);
}

function copyField(source: DirectField, target: DirectField): DirectStatement {
  return directStatement(`${target.text} set ${source.text}`, (scope) => [
    ...encodeGuards(encodingOf(target), scope),
    ...encodeLoads([source], scope),
    encodeStore(target),
  ]);
}

/**
 * Matches a TCP packet of one direction, and restores the destination to which it was sent. With br_netfilter, the
 * kernel sends a reset straight to the bridge port, which skips NAT, so the sender's socket would not recognize it.
 */
export function restoreDestination(family: Family, direction: "original" | "reply"): DirectRule {
  const [address, port] =
    direction === "original"
      ? [ORIGINAL_DESTINATION, ORIGINAL_DESTINATION_PORT]
      : [TRANSLATED_CLIENT, TRANSLATED_CLIENT_PORT];
  return [
    is(PROTOCOL, "tcp"),
    hasDirection(direction),
    copyField(address[family], DESTINATION[family]),
    copyField(port, PORTS.tcp.destination),
  ];
}

/** Translating an address to itself keeps later NAT chains from translating the connection. */
export function translate(type: keyof typeof NAT_TYPES, family: Family, to: AddressField): DirectStatement {
  return directStatement(`${type} ${IP_KEYWORD[family]} to ${to[family].text}`, (scope) => [
    ...encodeLoads([to[family]], scope),
    integerExpression("nat", [NAT_TYPES[type], NFPROTO[family], REG_1]),
  ]);
}

/** Keeps the source address, and moves the source port into a range. The rule must match TCP or UDP first. */
export function translateSourcePort(family: Family, first: number, last: number): Statement {
  return textStatement(`snat ${IP_KEYWORD[family]} to ${IP_KEYWORD[family]} saddr : ${first}-${last}`);
}

/** Translates the destination to a port of this host. */
export function redirectTo(port: number): Statement {
  return textStatement(`redirect to :${port}`);
}

/** The rule must match TCP first. */
export const resetTcp = directStatement("reject with tcp reset", () => [
  integerExpression("reject", [REJECT_TCP_RESET]),
]);
/** Sends the ICMP error "port unreachable". */
export const reject = textStatement("reject");
export const rejectWith = (error: "admin-prohibited" | "port-unreachable"): Statement =>
  textStatement(`reject with icmpx type ${error}`);
export const notrack = directStatement("notrack", () => [expression("notrack", attributes())]);
export const startTrace = directStatement("meta nftrace set 1", () => [
  immediate(REG_1, valueAttribute(2, Uint8Array.of(1))),
  expression("meta", attributes(u32(2, META_NFTRACE), u32(3, REG_1))),
]);
