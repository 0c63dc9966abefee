import type { Family } from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";
import { encodeByName, encodeElement, encodeSet } from "../../nft/batch.ts";
import { valueAttribute, verdictAttribute, type Write } from "../../nft/expression.ts";
import { FIELD_TYPES, type FieldType, parseValue } from "../../nft/fields.ts";
import type { NftElementsChange } from "../../nft/nftables.ts";
import { Command, type DirectCommand, formatKey, type Key, type Table } from "./syntax.ts";

// The commands for sets, maps and their elements.

export type DirectType = keyof typeof FIELD_TYPES;
export type DataType = DirectType | "iface_index" | "mark";

export const ADDRESS_TYPE = { 4: "ipv4_addr", 6: "ipv6_addr" } as const;

/** Returns the type `address . protocol . port`. */
export function serviceType(family: Family): readonly DirectType[] {
  return [ADDRESS_TYPE[family], "inet_proto", "inet_service"];
}

/** A set, or a map if it has `data`. */
export interface SetSpec {
  readonly name: string;
  readonly key: readonly DataType[];
  readonly data?: readonly DataType[] | "verdict";
  /** The elements are ranges. They may overlap only with `merged`. */
  readonly intervals?: "disjoint" | "merged";
  /** Rules add the elements. */
  readonly dynamic?: { readonly size?: number; readonly timeoutSeconds?: number };
  /** The interval at which the kernel frees expired elements. */
  readonly gcSeconds?: number;
  /** Each lookup counts the packet in the element. */
  readonly hasCounters?: boolean;
}

export interface DirectSet extends SetSpec {
  readonly key: readonly DirectType[];
  readonly data?: readonly DirectType[] | "verdict";
  readonly intervals?: never;
  readonly gcSeconds?: never;
  readonly hasCounters?: never;
}

/** One value for each field, in the form in which `Nftables.elements` returns it. A value can also be a prefix. */
export type Values = readonly (string | number)[];

export interface Element {
  readonly key: Values;
  /** A map's values, or `goto CHAIN`. */
  readonly data?: Values;
  readonly comment?: string;
}

/** nft parses long commands slowly. */
const MAX_ELEMENTS = 1000;
const GOTO = /^goto ([^\s;]+)$/;

/** Returns the keys of a set with a single field. */
export function toKeys(values: Iterable<string | number>): Values[] {
  return Array.from(values, (value) => [value]);
}

/** Interface names need quotes, because they can be nft keywords. Quotes also keep any other text from being syntax. */
function formatValues(values: Values, types: readonly DataType[]): string {
  const isBare = (value: string | number, at: number) => types[at] !== "ifname" && /^[\w.:/-]+$/.test(String(value));
  return values.map((value, at) => (isBare(value, at) ? value : `"${value}"`)).join(" . ");
}

function formatKeys(keys: readonly Values[], { key }: SetSpec): string {
  return `{ ${keys.map((values) => formatValues(values, key)).join(", ")} }`;
}

function formatSet(set: SetSpec, keys: readonly Values[]): string {
  const { name, key, data, intervals, dynamic, gcSeconds, hasCounters } = set;
  const properties = [
    `type ${key.join(" . ")}${data === undefined ? "" : ` : ${[data].flat().join(" . ")}`}`,
    intervals && "flags interval",
    intervals === "merged" && "auto-merge",
    dynamic &&
      (dynamic.timeoutSeconds ? `flags dynamic,timeout ; timeout ${dynamic.timeoutSeconds}s` : "flags dynamic"),
    gcSeconds && `gc-interval ${gcSeconds}s`,
    dynamic?.size && `size ${dynamic.size}`,
    hasCounters && "counter",
    keys.length > 0 && `elements = ${formatKeys(keys, set)}`,
  ];
  return `${name} { ${properties.filter(Boolean).join(" ; ")} ; }`;
}

function toFieldTypes(names: readonly DirectType[]): FieldType[] {
  return names.map((name) => FIELD_TYPES[name]);
}

/** Adds a set or map unless it exists, and adds the keys to it. */
export function addSet(table: Table, set: SetSpec, keys: readonly Values[] = []): Command {
  return new Command<false>(set.data ? "add map" : "add set", table, formatSet(set, keys), undefined);
}

export function addDirectSet(table: Table, set: DirectSet): DirectCommand {
  const { name, key, data, dynamic } = set;
  const types = { key: toFieldTypes(key), data: typeof data === "object" ? toFieldTypes(data) : data };
  const encode = (target: Table) => encodeSet(target, name, types, dynamic);
  return new Command<true>(data ? "add map" : "add set", table, formatSet(set, []), encode);
}

/** Adds a map whose types are those of the fields. nft has no name for the type of a random number. */
export function addMapOfFields(table: Table, name: string, key: Key, data: Key): Command {
  return new Command<false>("add map", table, `${name} { typeof ${formatKey(key)} : ${formatKey(data)} ; }`, undefined);
}

export function flushSet(table: Table, { name, data }: SetSpec): DirectCommand {
  const encode = (target: Table) => encodeByName("flush set", target, name);
  return new Command<true>(data ? "flush map" : "flush set", table, name, encode);
}

/** Deletes a set or a map. */
export function deleteSet(table: Table, name: string): DirectCommand {
  return new Command<true>("delete set", table, name, (target) => encodeByName("delete set", target, name));
}

/** Adding an existing key changes nothing, but deleting a missing key fails. */
export function changeKeys(verb: "add" | "delete", table: Table, set: SetSpec, keys: readonly Values[]): Command[] {
  // nft merges and checks the ranges of one command.
  const size = set.intervals ? keys.length : MAX_ELEMENTS;
  const commands: Command[] = [];
  for (let start = 0; start < keys.length; start += size) {
    const rest = `${set.name} ${formatKeys(keys.slice(start, start + size), set)}`;
    commands.push(new Command<false>(`${verb} element`, table, rest, undefined));
  }
  return commands;
}

/** For `Nftables.changeElements`, which unlike libnftables does not read the table first. Throws for a prefix. */
export function toRawKeyChange(verb: "create" | "delete", set: DirectSet, keys: readonly Values[]): NftElementsChange {
  const types = toFieldTypes(set.key);
  const elements = keys.map((values) => {
    const key = parseValue(values.map(String), types)?.toHex();
    if (key !== undefined) return { key };
    throw new NetError("invalid", { tried: `change set ${set.name}`, reason: `unsupported key ${values.join(" . ")}` });
  });
  return { do: verb, set: set.name, elements };
}

/**
 * Creating an existing element fails with EEXIST, and deleting a missing one with ENOENT. The command is direct unless
 * only nft understands a value, such as a protocol number that another program has added.
 */
export function changeElement(verb: "create" | "delete", table: Table, set: DirectSet, element: Element): Command {
  const { comment } = element;
  const key = parseValue(element.key.map(String), toFieldTypes(set.key));
  const data = element.data?.length ? describeData(set, element.data) : undefined;
  const text = `${formatValues(element.key, set.key)}${comment === undefined ? "" : ` comment "${comment}"`}`;
  const rest = `${set.name} { ${text}${data === undefined ? "" : ` : ${data.text}`} }`;
  const isDirect = key !== undefined && (data === undefined || data.write !== undefined);
  const encode = isDirect
    ? (target: Table) => encodeElement(verb, target, set.name, { key, data: data?.write, comment })
    : undefined;
  return new Command<boolean>(`${verb} element`, table, rest, encode);
}

function describeData({ name, data = [] }: DirectSet, values: Values): { text: string; write: Write | undefined } {
  if (data !== "verdict") {
    const bytes = parseValue(values.map(String), toFieldTypes(data));
    return { text: formatValues(values, data), write: bytes && valueAttribute(2, bytes) };
  }
  const [text, chain] = GOTO.exec(values.join()) ?? [];
  if (text !== undefined) return { text, write: verdictAttribute(2, "goto", chain) };
  throw new NetError("invalid", {
    tried: `add an element to map ${name}`,
    reason: `unsupported verdict ${values.join()}`,
  });
}
