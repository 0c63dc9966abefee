import type { Family } from "../../../lib/address.ts";
import {
  attributes,
  bitwise,
  compare,
  expression,
  hostU32,
  immediate,
  lookup,
  NFPROTO,
  REG_1,
  REG_VERDICT,
  REG32_FIRST,
  u32,
  type VerdictName,
  verdictAttribute,
} from "../../nft/expression.ts";
import { type Address, type AddressField, IP_KEYWORD, loadConntrack, PROTOCOL } from "./fields.ts";
import {
  type DirectStatement,
  directStatement,
  encodeLoads,
  encodingOf,
  type Field,
  fieldStatement,
  formatKey,
  type Key,
  type Statement,
  textStatement,
} from "./syntax.ts";

// The statements that the CNI plugins' rules need. The others are in agent-statements.ts. Constants are from
// linux/netfilter/nf_tables.h and nf_conntrack_common.h.

const CT = { state: 0, status: 2 } as const;
const STATES = { invalid: 1, established: 2, related: 4, new: 8, untracked: 64 } as const;
const STATUSES = { snat: 0x10, dnat: 0x20 } as const;
const LOOKUP_INVERT = 1;
export const NAT_TYPES = { snat: 0, dnat: 1 } as const;

function match<Value, Result extends Statement>(field: Field<Value, Result>, value: Value, isEqual: boolean): Result {
  return fieldStatement([field], `${field.text} ${isEqual ? "" : "!= "}${field.format(value)}`, (scope) => {
    const { bytes, mask } = encodingOf(field).encode(value);
    if (isEqual && (field as Field) === PROTOCOL) scope.protocol = bytes[0] ?? 0;
    const masking = mask === undefined ? [] : [bitwise(mask)];
    return [...encodeLoads([field], scope), ...masking, compare(isEqual ? "equal" : "unequal", bytes)];
  });
}

export function is<Value, Result extends Statement>(field: Field<Value, Result>, value: NoInfer<Value>): Result {
  return match(field, value, true);
}

export function isNot<Value, Result extends Statement>(field: Field<Value, Result>, value: NoInfer<Value>): Result {
  return match(field, value, false);
}

/** Matches a packet by an address or a prefix of either family. */
export function hasAddress(field: AddressField, address: Address): DirectStatement {
  return is(field[("ip" in address ? address.ip : address).family], address);
}

export function isAnyOf<Value>({ text, format }: Field<Value>, values: readonly NoInfer<Value>[]): Statement {
  return textStatement(`${text} { ${values.map((value) => format(value)).join(", ")} }`);
}

export function isNoneOf<Value>({ text, format }: Field<Value>, values: readonly NoInfer<Value>[]): Statement {
  return textStatement(`${text} != { ${values.map((value) => format(value)).join(", ")} }`);
}

export function inSet<Result extends Statement>(key: Key<Result>, set: string): Result {
  return fieldStatement(key, `${formatKey(key)} @${set}`, (scope) => [...encodeLoads(key, scope), lookup(set)]);
}

export function notInSet<Result extends Statement>(key: Key<Result>, set: string): Result {
  return fieldStatement(key, `${formatKey(key)} != @${set}`, (scope) => [
    ...encodeLoads(key, scope),
    lookup(set, u32(5, LOOKUP_INVERT)),
  ]);
}

/** Applies the verdict of the key's element. If the map has no such element, the next rule applies. */
export function dispatch<Result extends Statement>(key: Key<Result>, map: string): Result {
  return fieldStatement(key, `${formatKey(key)} vmap @${map}`, (scope) => [
    ...encodeLoads(key, scope),
    lookup(map, u32(3, REG_VERDICT)),
  ]);
}

function hasTrackingBits(key: keyof typeof CT, names: string, bits: number): DirectStatement {
  return directStatement(`ct ${key} ${names}`, () => [
    loadConntrack(CT[key])(REG_1),
    bitwise(hostU32(bits)),
    compare("unequal", hostU32(0)),
  ]);
}

/** Matches any of the states. */
export function hasState(...states: (keyof typeof STATES)[]): DirectStatement {
  const bits = states.reduce((sum, state) => sum | STATES[state], 0);
  return hasTrackingBits("state", states.join(), bits);
}

export function hasStatus(status: keyof typeof STATUSES): DirectStatement {
  return hasTrackingBits("status", status, STATUSES[status]);
}

function decide(name: VerdictName, chain?: string): DirectStatement {
  const text = chain === undefined ? name : `${name} ${chain}`;
  return directStatement(text, () => [immediate(REG_VERDICT, verdictAttribute(2, name, chain))]);
}

/** Ends the current base chain only. The packet still has to pass all other base chains. */
export const accept = decide("accept");
export const drop = decide("drop");
/** Continues after the last `jump`. In a base chain, it accepts the packet. */
export const leaveChain = decide("return");
export const jump = (chain: string): DirectStatement => decide("jump", chain);
export const goto = (chain: string): DirectStatement => decide("goto", chain);

export const masquerade = directStatement("masquerade", () => [expression("masq", attributes())]);
export const counter = directStatement("counter", () => [expression("counter", attributes())]);

/** Translates the destination to the address and port of the key's element, if the map has one. */
export function dnatByMap<Result extends Statement>(family: Family, key: Key<Result>, map: string): Result {
  const port = REG32_FIRST + (family === 4 ? 1 : 4);
  return fieldStatement(key, `dnat ${IP_KEYWORD[family]} to ${formatKey(key)} map @${map}`, (scope) => [
    ...encodeLoads(key, scope),
    lookup(map, u32(3, REG_1)),
    expression("nat", attributes(u32(1, NAT_TYPES.dnat), u32(2, NFPROTO[family]), u32(3, REG_1), u32(5, port))),
  ]);
}
