import type { Family } from "../../../lib/address.ts";
import { FIRST_CLIENT_PORT } from "../../../lib/net/client-ports.ts";
import { defineKey, splitEnds } from "./headers.ts";
import { LOCAL, localKey, onStack, PASS, type Program } from "./program.ts";

export const otherKey = (family: Family) => defineKey(family, LOCAL.otherKey.offset);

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

/** Jumps unless one of the packet's ports is in the range from which the kernel chooses a client's port. */
export function requireClientPort(p: Program, family: Family, end: "source" | "destination", otherwise = PASS): void {
  const [source, destination] = splitEnds(localKey(family).ports);
  p.get("r0", onStack(end === "source" ? source : destination)).swap16("r0");
  p.jumpIf("r0", "<", FIRST_CLIENT_PORT, otherwise);
}
