import type { Request } from "../../kernel/netlink/netlink.ts";
import type { NftOutline } from "../../kernel/nft/nftables.ts";
import { addChain, addRule, deleteChain, flushChain, flushTable } from "../../kernel/packet-path/rules/commands.ts";
import { encodeRawAdditions, encodeRawDeletions } from "../../kernel/packet-path/rules/raw-elements.ts";
import { addDirectSet, deleteSet, flushSet } from "../../kernel/packet-path/rules/sets.ts";
import type { DirectCommand } from "../../kernel/packet-path/rules/syntax.ts";
import { type ElementChanges, TABLE, type TableChange } from "./objects.ts";

function encode(commands: readonly DirectCommand[]): Request[] {
  return commands.map((command) => command.toRequest());
}

/** Encodes a change as the requests of one transaction, and yields between steps. */
export function* encodeChange(change: TableChange): Generator<void, Request[]> {
  const requests = encode([
    ...change.addedSets.map((set) => addDirectSet(TABLE, set)),
    ...change.addedChains.map(({ name, hook }) => addChain(TABLE, name, hook)),
    ...change.refilledChains.map(({ name }) => flushChain(TABLE, name)),
  ]);
  for (const { name, rules } of [...change.addedChains, ...change.refilledChains]) {
    for (const rule of rules) requests.push(addRule(TABLE, name, rule).toRequest());
    yield;
  }
  for (const elements of change.elements) {
    requests.push(...encodeElements(elements));
    yield;
  }
  // A chain can be deleted only after the last rule that leads to it.
  const removals = [flushChain, deleteChain].flatMap((build) => change.removedChains.map((name) => build(TABLE, name)));
  return [...requests, ...encode([...removals, ...change.removedSets.map((name) => deleteSet(TABLE, name))])];
}

/**
 * Empties the table for the complete contents `next`. Dynamic sets stay, so that their counts survive. Maps and chains
 * are reused, because a deleted chain runs its rules until the end of the commit, but finds a deleted map empty.
 */
export function encodeClearing({ chains, sets }: NftOutline, next: TableChange): Request[] {
  const reused = new Map(next.addedSets.filter(({ data, dynamic }) => data ?? dynamic).map((set) => [set.name, set]));
  const wanted = new Set(next.addedChains.map(({ name }) => name));
  // The kernel removes an anonymous set together with its rule.
  const removedSets = sets.filter((name) => !reused.has(name) && !name.startsWith("__"));
  const removedChains = chains.filter(({ name, dropping }) => dropping || !wanted.has(name));
  const maps = sets.flatMap((name) => reused.get(name) ?? []).filter(({ data }) => data !== undefined);
  return encode([
    flushTable(TABLE),
    ...maps.map((map) => flushSet(TABLE, map)),
    ...removedSets.map((name) => deleteSet(TABLE, name)),
    ...removedChains.map(({ name }) => deleteChain(TABLE, name)),
  ]);
}

function encodeElements({ set, removed, added }: ElementChanges): Request[] {
  return [...encodeRawDeletions(TABLE, set, removed), ...encodeRawAdditions(TABLE, set, added)];
}
