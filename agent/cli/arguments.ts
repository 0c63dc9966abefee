import { type Command, InvalidArgumentError } from "commander";
import { NetError } from "../../lib/error.ts";
import { formatDuration, tryParseDuration } from "../../lib/text/duration.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import type { NodeEntry } from "../http/nodes.ts";

/**
 * Resolves a node ID or name to an ID. Throws a NetError if the name is unknown or ambiguous. For example, a name is
 * ambiguous after a host is reinstalled, because the old node and the new node share that name.
 */
export function resolveNodeId(selector: string, nodes: readonly Pick<NodeEntry, "id" | "hostname">[]): string {
  if (nodes.some(({ id }) => id === selector)) return selector;
  const named = nodes.filter(({ hostname }) => hostname === selector).map(({ id }) => id);
  const [only] = named;
  if (only !== undefined && named.length === 1) return only;
  const suggestion = findClosestMatch(selector, new Set(nodes.flatMap(({ id, hostname }) => [id, hostname])));
  const hint = suggestion === undefined ? "" : `, did you mean ${JSON.stringify(suggestion)}?`;
  throw new NetError("not-found", {
    tried: `find node ${JSON.stringify(selector)}`,
    reason:
      named.length > 1 ? `several nodes have this name: ${named.join(", ")}` : `no node has this ID or name${hint}`,
    remedy: "run `dcos-net node ls` to list the IDs",
  });
}

export const HOUR_MS = 3_600_000;

/**
 * Returns a parser for the durations in an inclusive range, with a result in milliseconds. `plainUnit` is the unit of a
 * number without one, for the options whose documented syntax allows one.
 */
export function durationInRange(minMs: number, maxMs: number, plainUnit?: "ms" | "s"): (text: string) => number {
  return (text) => {
    const duration = tryParseDuration(/^\d+$/.test(text) ? text + (plainUnit ?? "") : text);
    if (duration !== undefined && duration >= minMs && duration <= maxMs) return duration;
    const range = `from ${formatDuration(minMs)} to ${formatDuration(maxMs)}`;
    throw new InvalidArgumentError(`expected a duration ${range}, with a unit: ms, s, m, h or d`);
  };
}

export const parseDuration = durationInRange(1000, 30 * 24 * HOUR_MS);

/** Returns a top-level command to extend. */
export function findCommand(program: Command, name: string): Command {
  const found = program.commands.find((command) => command.name() === name);
  if (found === undefined) throw new Error(`the command ${name} does not exist`);
  return found;
}
