import type { Family } from "../../../lib/address.ts";
import type { Request } from "../../netlink/netlink.ts";
import { compare, integerExpression, NFPROTO, REG_1, REG32_FIRST, type Write } from "../../nft/expression.ts";

// The types of the rule builder. Everything has nft syntax, which libnftables can load. "Direct" parts also have a
// netlink encoding. Other directories import only the types, so they cannot create a part from their own text.

declare const BUILT: unique symbol;

export interface Table {
  readonly family: "inet" | "ip" | "ip6" | "bridge" | "netdev" | "arp";
  readonly name: string;
}

/** The facts that the earlier statements of a rule have established. */
export interface RuleScope {
  readonly tableFamily: Table["family"];
  family?: Family;
  protocol?: number;
}

type StatementEncoder = (scope: RuleScope) => readonly Write[];

/** A match or an action. */
export interface Statement {
  readonly [BUILT]: true;
  readonly text: string;
  readonly encode: StatementEncoder | undefined;
}

export interface DirectStatement extends Statement {
  readonly encode: StatementEncoder;
}

export type Rule = readonly Statement[];
export type DirectRule = readonly DirectStatement[];

export function directStatement(text: string, encode: StatementEncoder): DirectStatement {
  return { text, encode } as DirectStatement;
}

export function textStatement(text: string): Statement {
  return { text, encode: undefined } as Statement;
}

/** A value to compare with. The bits outside `mask` are ignored. */
export interface Operand {
  readonly bytes: Uint8Array;
  readonly mask?: Uint8Array;
}

export interface FieldEncoding<Value> {
  readonly bytes: number;
  readonly load: (register: number) => Write;
  readonly encode: (value: Value) => Operand;
  /** Writes the first register to the packet. */
  readonly store?: Write;
  /** The field is meaningful only in packets of this address family or transport protocol. */
  readonly family?: Family;
  readonly protocol?: number;
}

/** A value of a packet or of its connection. `Result` is the type of the statements that use the field. */
export interface Field<Value = never, Result extends Statement = Statement> {
  readonly [BUILT]: Result;
  readonly text: string;
  readonly format: (value: Value) => string;
  readonly encoding: FieldEncoding<Value> | undefined;
}

export type DirectField<Value = never> = Field<Value, DirectStatement>;

/** The fields of a set's key, in order. */
export type Key<Result extends Statement = Statement> = readonly Field<never, Result>[];

export function directField<Value>(
  text: string,
  format: (value: Value) => string,
  encoding: FieldEncoding<Value>,
): DirectField<Value> {
  return { text, format, encoding } as DirectField<Value>;
}

export function textField<Value>(text: string, format: (value: Value) => string = String): Field<Value> {
  return { text, format, encoding: undefined } as Field<Value>;
}

/** Returns a statement that is direct if all its fields are. */
export function fieldStatement<Result extends Statement>(
  fields: Key<Result>,
  text: string,
  encode: StatementEncoder,
): Result {
  return { text, encode: fields.every(({ encoding }) => encoding) ? encode : undefined } as Result;
}

export function encodingOf<Value>({ text, encoding }: Field<Value>): FieldEncoding<Value> {
  if (encoding === undefined) throw new Error(`${text} has no netlink encoding`);
  return encoding;
}

export function formatKey(key: Key): string {
  return key.map(({ text }) => text).join(" . ");
}

export function formatRule(rule: Rule): string {
  return rule.map(({ text }) => text).join(" ");
}

/** Constants from linux/netfilter/nf_tables.h. */
export const META = { protocol: 1, mark: 3, iif: 4, oif: 5, iifname: 6, oifname: 7, nfproto: 15, l4proto: 16 } as const;
const ETHER_TYPE = { 4: [0x08, 0x00], 6: [0x86, 0xdd] } as const;

export function loadMeta(key: keyof typeof META): FieldEncoding<never>["load"] {
  return (register) => integerExpression("meta", [register, META[key]]);
}

/** Returns the matches without which the field would be read from another protocol's header. nft adds the same. */
export function encodeGuards({ family, protocol }: FieldEncoding<never>, scope: RuleScope): Write[] {
  const guards: Write[] = [];
  if (family !== undefined && family !== scope.family && scope.tableFamily !== (family === 4 ? "ip" : "ip6")) {
    scope.family = family;
    const isInet = scope.tableFamily === "inet";
    const value = Uint8Array.from(isInet ? [NFPROTO[family]] : ETHER_TYPE[family]);
    guards.push(loadMeta(isInet ? "nfproto" : "protocol")(REG_1), compare("equal", value));
  }
  if (protocol !== undefined && protocol !== scope.protocol) {
    scope.protocol = protocol;
    guards.push(loadMeta("l4proto")(REG_1), compare("equal", Uint8Array.of(protocol)));
  }
  return guards;
}

/** Loads fields into consecutive 4-byte registers. */
export function encodeLoads(fields: Key, scope: RuleScope): Write[] {
  const encodings = fields.map(encodingOf);
  const guards = encodings.flatMap((encoding) => encodeGuards(encoding, scope));
  let next = REG32_FIRST;
  const loads = encodings.map(({ bytes, load }) => {
    const register = next === REG32_FIRST ? REG_1 : next;
    next += (bytes + 3) >> 2;
    return load(register);
  });
  return [...guards, ...loads];
}

type CommandEncoder = (table: Table) => Uint8Array;

/** One change of a table. Two commands are deeply equal if they have the same text. */
export class Command<IsDirect extends boolean = boolean> {
  readonly table: Table;
  readonly isDirect: IsDirect;
  readonly #encode: CommandEncoder | undefined;

  /** `action` is a verb and an object, such as `add rule`. `rest` follows the table's name. */
  constructor(
    readonly action: string,
    { family, name }: Table,
    readonly rest: string,
    encode: IsDirect extends true ? CommandEncoder : CommandEncoder | undefined,
  ) {
    this.table = { family, name };
    this.isDirect = (encode !== undefined) as IsDirect;
    this.#encode = encode;
  }

  /** Returns the same command for another table of the family. */
  inTable(name: string): Command {
    return new Command<boolean>(this.action, { ...this.table, name }, this.rest, this.#encode);
  }

  toRequest(this: DirectCommand): Request {
    return { message: (this.#encode as CommandEncoder)(this.table), tried: () => `run nft ${this}` };
  }

  toString(): string {
    return `${this.action} ${this.table.family} ${this.table.name}${this.rest === "" ? "" : ` ${this.rest}`}`;
  }
}

export type DirectCommand = Command<true>;
