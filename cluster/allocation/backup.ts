import { NetError } from "../../lib/error.ts";
import type { OverlayNetwork } from "./network.ts";
import { buildRegistry, type Change, type NodeRecord } from "./registry.ts";
import type { LeaderStore } from "./store.ts";
import {
  parseStored,
  readNetwork,
  readRecord,
  STORED_FORMAT,
  serializeNetwork,
  serializeRecord,
  unreadableDataError,
} from "./stored.ts";

export interface Allocations {
  /** The epoch of the leader that published the allocations. */
  readonly epoch: number;
  readonly network: OverlayNetwork;
  readonly records: readonly NodeRecord[];
}

/** Serializes allocations as a human-readable backup. */
export function serializeBackup({ epoch, network, records }: Allocations, additions: object = {}): string {
  const nodes = records.toSorted((a, b) => (a.id < b.id ? -1 : 1)).map(serializeRecord);
  return `${JSON.stringify({ format: STORED_FORMAT, epoch, network: serializeNetwork(network), nodes, ...additions }, null, 2)}\n`;
}

/**
 * Parses {@link serializeBackup} output. Throws a NetError: `invalid` if malformed, `unsupported` for a newer format,
 * or `conflict` for duplicate allocations.
 */
export function parseBackup(bytes: Uint8Array, source: string): Allocations {
  const { epoch, network, nodes } = parseStored(bytes, source);
  if (typeof epoch !== "number" || !Number.isSafeInteger(epoch) || epoch < 0 || !Array.isArray(nodes)) {
    throw unreadableDataError(source, "the epoch or the node list is missing or invalid");
  }
  const allocations = { epoch, network: readNetwork(network), records: nodes.map(readRecord) };
  buildRegistry(allocations.network, allocations.records);
  return allocations;
}

/**
 * Imports allocations into an empty store. If the store is not empty, keeps its allocations and throws a NetError
 * `already-exists`.
 */
export async function restoreAllocations(
  store: LeaderStore,
  { epoch, network, records }: Allocations,
  signal: AbortSignal,
): Promise<void> {
  const term = await store.lead(signal, undefined, () => epoch);
  try {
    const present = term.stored.records.length;
    if (term.stored.network !== undefined || present > 0) {
      throw new NetError("already-exists", {
        tried: "restore allocations",
        reason: `the store already has allocations for ${present} nodes`,
        remedy:
          "start the agent and repeat the command to add only the missing data, or move the existing store aside and repeat the command to replace the allocations; nothing was changed",
      });
    }
    const changes: Change[] = records.map((record) => ({ do: "put", record }));
    await term.commit([{ do: "network", network }, ...changes]);
  } finally {
    await term.resign();
  }
}
