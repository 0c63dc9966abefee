import { HOOKS } from "./hooks.ts";
import { buildChain } from "./rules/commands.ts";
import { addSet, type SetSpec, type Values } from "./rules/sets.ts";
import type { Command, Rule, Table } from "./rules/syntax.ts";

/**
 * nftables rules for the prerouting and output hooks before connection tracking, in a form that any `inet` table can
 * hold. A base chain slows down every packet more than several rules do, so tables share these two chains.
 */
export interface RawRules {
  readonly sets: readonly { readonly set: SetSpec; readonly keys: readonly Values[] }[];
  readonly chains: Readonly<Record<string, readonly Rule[]>>;
  /** The rules of both base chains. They must return to the base chain. */
  readonly hooked: readonly Rule[];
}

export const RAW_HOOKS = ["prerouting", "output"] as const;

/** Returns the commands that add the sets and the regular chains to a table. */
export function buildRawObjects(table: Table, { sets, chains }: RawRules): Command[] {
  return [
    ...sets.map(({ set, keys }) => addSet(table, set, keys)),
    ...Object.entries(chains).flatMap(([name, rules]) => buildChain(table, name, rules)),
  ];
}

export function buildRawChain(table: Table, hook: (typeof RAW_HOOKS)[number], rules: readonly Rule[]): Command[] {
  return buildChain(table, hook, rules, HOOKS.untracked[hook]);
}
