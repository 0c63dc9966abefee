import type { MessageWriter } from "../../netlink/attribute.ts";
import type { Request } from "../../netlink/netlink.ts";
import { encodeElementLists } from "../../nft/elements.ts";
import { valueAttribute, verdictAttribute } from "../../nft/expression.ts";
import { familyNumber } from "../../nft/message.ts";
import type { DirectSet } from "./sets.ts";
import type { Table } from "./syntax.ts";

// Changes many elements without the cost of their text. Keys are hexadecimal, in the kernel's format.

/** The verdict of a map element without a chain. No chain has this name. */
export const ACCEPT = "accept";

export function encodeRawDeletions(table: Table, set: DirectSet, keys: readonly string[]): Request[] {
  return encodeAll("delete", table, set, keys, writeKey);
}

/** Each key comes with the chain to which it leads, or with {@link ACCEPT}. Only a verdict map uses that target. */
export function encodeRawAdditions(
  table: Table,
  set: DirectSet,
  elements: readonly (readonly [key: string, target: string])[],
): Request[] {
  return encodeAll("create", table, set, elements, (writer, [key, target]) => {
    writeKey(writer, key);
    if (set.data !== "verdict") return;
    (target === ACCEPT ? verdictAttribute(2, "accept") : verdictAttribute(2, "goto", target))(writer);
  });
}

function encodeAll<T>(
  action: "create" | "delete",
  { family, name }: Table,
  set: DirectSet,
  elements: readonly T[],
  write: (writer: MessageWriter, element: T) => void,
): Request[] {
  const target = { do: action, family: familyNumber(family), table: name, set: set.name };
  const tried = () => `${action} elements of set ${set.name} in table ${family} ${name}`;
  return encodeElementLists(target, elements, write).map((message) => ({ message, tried }));
}

function writeKey(writer: MessageWriter, key: string): void {
  valueAttribute(1, Uint8Array.fromHex(key))(writer);
}
