import { type Field, slice } from "../../../../kernel/bpf/struct.ts";
import type { Family } from "../../../../lib/address.ts";
import { FIRST_CLIENT_PORT } from "../../../../lib/net/client-ports.ts";
import { defineKey } from "../headers.ts";
import { LOCAL, localKey, onStack, type Program } from "../program.ts";

export const otherKey = (family: Family) => defineKey(family, LOCAL.otherKey.offset);

/** Splits a tuple's addresses, ports or MAC addresses into their two ends. */
export function splitEnds(pair: Field): readonly [first: Field, second: Field] {
  const bytes = pair.bytes / 2;
  return [slice(pair, 0, bytes), slice(pair, bytes, bytes)];
}

/** Copies the packet's tuple to {@link otherKey}, as it is or as a packet of the opposite direction has it. */
export function copyTuple(p: Program, family: Family, order: "same" | "reversed"): void {
  const [from, to] = [localKey(family), otherKey(family)];
  if (order === "same") {
    p.copy(onStack(to), onStack(from), 8);
    return;
  }
  for (const name of ["addresses", "ports"] as const) {
    const [[source, destination], [first, second]] = [splitEnds(from[name]), splitEnds(to[name])];
    p.copy(onStack(first), onStack(destination)).copy(onStack(second), onStack(source));
  }
  p.copy(onStack(to.protocol), onStack(from.protocol));
}

/** Jumps if one of the packet's ports is in the range from which the kernel chooses a client's port. */
export function jumpIfClientPort(p: Program, family: Family, end: "source" | "destination", label: string): void {
  const [source, destination] = splitEnds(localKey(family).ports);
  p.get("r0", onStack(end === "source" ? source : destination)).swap16("r0");
  p.jumpIf("r0", ">=", FIRST_CLIENT_PORT, label);
}
