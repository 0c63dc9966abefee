import { CLIENT, SERVER, SERVER_PORT } from "../../kernel/packet-path/rules/agent-fields.ts";
import * as agent from "../../kernel/packet-path/rules/agent-statements.ts";
import { type AddressField, PROTOCOL } from "../../kernel/packet-path/rules/fields.ts";
import * as builder from "../../kernel/packet-path/rules/statements.ts";
import type { DirectField, DirectStatement, Key } from "../../kernel/packet-path/rules/syntax.ts";
import { addressBits, FAMILIES } from "../../lib/address.ts";
import type { PolicyProtocol } from "../model.ts";
import { type AddressRange, PROTOCOL_NUMBER, toHexNumber } from "./keys.ts";
import type { Chain, Statement, TableSet } from "./objects.ts";

// Adds to the rule builder's statements what the policy table needs: the objects that a statement refers to, and its
// identity in digests. All statements are direct, because libnftables reads the whole table before each change.

/** The names of the fields that appear in the digests of chains. */
const DIGEST_NAMES = new Map<DirectField, string>([
  ...FAMILIES.flatMap((family) => [
    [CLIENT[family], `client${family}`] as const,
    [SERVER[family], `server${family}`] as const,
  ]),
  [SERVER_PORT, "port"],
  [PROTOCOL, "l4proto"],
]);

function describeKey(key: Key<DirectStatement>): string {
  return key.map((field) => DIGEST_NAMES.get(field) ?? field.text).join(".");
}

function describeRange(field: DirectField, bytes: number, first: bigint | number, last: bigint | number): string {
  const [low, high] = [toHexNumber(first, bytes), toHexNumber(last, bytes)];
  return `${describeKey([field])} ${low === high ? `equal ${low}` : `${low}-${high}`}`;
}

/** Matches a port against an inclusive range. */
export function between(port: DirectField<number>, first: number, last: number): Statement {
  return { ...agent.isBetween(port, first, last), identity: describeRange(port, 2, first, last) };
}

export function inRange(field: AddressField, { family, first, last }: AddressRange): Statement {
  const statement = agent.isBetween(field[family], { family, value: first }, { family, value: last });
  return { ...statement, identity: describeRange(field[family], addressBits(family) / 8, first, last) };
}

export function isProtocol(protocol: PolicyProtocol): Statement {
  const number = PROTOCOL_NUMBER[protocol];
  return { ...builder.is(PROTOCOL, protocol), identity: describeRange(PROTOCOL, 1, number, number) };
}

/** Matches TCP packets that open a connection, or all other TCP packets. */
export function isSyn(isEqual: boolean): Statement {
  return agent.hasTcpFlags(["syn", "ack"], isEqual ? "==" : "!=", ["syn"]);
}

export function inSet(key: Key<DirectStatement>, set: TableSet): Statement {
  return { ...builder.inSet(key, set.name), identity: `${describeKey(key)} in @${set.name}`, set };
}

export function notInSet(key: Key<DirectStatement>, set: TableSet): Statement {
  return { ...builder.notInSet(key, set.name), identity: `${describeKey(key)} not in @${set.name}`, set };
}

export function dispatch(key: Key<DirectStatement>, map: TableSet): Statement {
  return { ...builder.dispatch(key, map.name), set: map };
}

/** Counts the packet in a dynamic set. A full set ends the rule, so no verdict may follow in the same rule. */
export function count(key: Key<DirectStatement>, set: TableSet): Statement {
  return { ...agent.countInSet(key, set.name), set };
}

/** Ends the current base chain only. The packet still has to pass the chain of the other direction. */
export const accept: Statement = { ...builder.accept, identity: "accept " };
export const drop: Statement = { ...builder.drop, identity: "drop " };
export const jump = (chain: Chain): Statement => ({ ...builder.jump(chain.name), chain });
export const goto = (chain: Chain): Statement => ({ ...builder.goto(chain.name), chain });
