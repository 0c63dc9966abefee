import { type ConntrackEntry, openConntrackReader, TCP_FLAG } from "../../conntrack/entry.ts";
import { tupleKey } from "../../conntrack/linux.ts";
import type { Kernel } from "../../kernel.ts";
import { adoptConnections, type OpenConnection, tuplesOf } from "./adopt.ts";

/** A server's packet can create a reversed entry at any moment before the correct one exists. */
const CORRECTION_ATTEMPTS = 20;

/**
 * Replaces the connections' reversed entries, and adds the missing ones that `mayAdd` accepts. Returns the number of
 * new entries. Yields between small steps.
 */
export function* correctDirections<C extends OpenConnection>(
  kernel: Kernel,
  connections: readonly C[],
  mayAdd: (connection: C) => boolean,
): Generator<void, number> {
  let [pending, count] = [connections, 0];
  for (let attempt = 0; ; attempt++) {
    const { wrong, reversed } = yield* findWrongEntries(kernel, pending, mayAdd);
    if (wrong.length === 0) return count;
    if (attempt === CORRECTION_ATTEMPTS)
      throw new Error(`cannot correct the direction of ${wrong.length} of the tracked connections`);
    count += kernel.enter(() => adoptConnections(wrong, reversed));
    pending = wrong;
  }
}

/** Returns the connections whose entries are missing or reversed. */
function* findWrongEntries<C extends OpenConnection>(
  kernel: Kernel,
  connections: readonly C[],
  mayAdd: (connection: C) => boolean,
): Generator<void, { wrong: C[]; reversed: Set<C> }> {
  const [reversed, wrong] = [new Set<C>(), [] as C[]];
  const entries = openConntrackReader((action) => kernel.enter(action));
  try {
    for (const connection of connections) {
      const { original, reply } = tuplesOf(connection);
      const entry = entries.get(reply) ?? entries.get(original);
      const isReversed =
        entry !== undefined &&
        (connection.protocol === "udp" || isPickedUp(entry)) &&
        tupleKey(entry.original) === tupleKey(reply);
      if (isReversed) reversed.add(connection);
      if (isReversed || (entry === undefined && mayAdd(connection))) wrong.push(connection);
      yield;
    }
  } finally {
    entries.close();
  }
  return { wrong, reversed };
}

/** Only a handshake reveals the window scale. */
function isPickedUp({ tcp }: ConntrackEntry): boolean {
  return ((tcp?.flags[0] ?? 0) & (TCP_FLAG.liberal | TCP_FLAG.windowScale)) === TCP_FLAG.liberal;
}
