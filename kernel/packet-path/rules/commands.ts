import {
  encodeByName,
  encodeChain,
  encodeRule,
  encodeTable,
  encodeTableFlush,
  encodeTableRemoval,
} from "../../nft/batch.ts";
import type { Nftables } from "../../nft/nftables.ts";
import type { Hook } from "../hooks.ts";
import {
  Command,
  type DirectCommand,
  type DirectStatement,
  formatRule,
  type Rule,
  type RuleScope,
  type Statement,
  type Table,
} from "./syntax.ts";

// The commands for tables, chains and rules. Those for sets are in sets.ts.

export { formatRule };

/** A rule's command is direct if all its statements are. */
type RuleCommand<Part extends Statement> = [Part] extends [DirectStatement] ? DirectCommand : Command;

/** Runs the commands as one transaction. It needs libnftables unless the commands are few and all direct. */
export function applyCommands(nftables: Nftables, commands: readonly Command[]): void {
  nftables.run(commands);
}

/** Returns true for a command that concerns a chain or a rule. */
export function changesChain({ action }: Command): boolean {
  return action.endsWith(" chain") || action.endsWith(" rule");
}

/** Also wakes a dormant table. */
export function addTable(table: Table): DirectCommand {
  return new Command<true>("add table", table, "", ({ family, name }) => encodeTable(family, name, 0).message);
}

/** Adds a table whose chains see no packets. */
export function addDormantTable(table: Table): Command {
  return new Command<false>("add table", table, "{ flags dormant ; }", undefined);
}

/** Deletes the rules of all chains. */
export function flushTable(table: Table): DirectCommand {
  return new Command<true>("flush table", table, "", encodeTableFlush);
}

export function deleteTable(table: Table): DirectCommand {
  return new Command<true>("delete table", table, "", ({ family, name }) => encodeTableRemoval(family, name).message);
}

/** Adds a chain unless it exists. With a hook, it is a base chain whose policy accepts. */
export function addChain(table: Table, name: string, hook?: Hook): DirectCommand {
  const rest = hook === undefined ? name : `${name} { ${formatHook(hook)} }`;
  return new Command<true>("add chain", table, rest, (target) => encodeChain(target, name, hook));
}

function formatHook({ type, name, device, priority, keepsPolicy }: Hook): string {
  const place = device === undefined ? name : `${name} device "${device}"`;
  return `type ${type} hook ${place} priority ${priority} ;${keepsPolicy ? "" : " policy accept ;"}`;
}

export function flushChain(table: Table, name: string): DirectCommand {
  return new Command<true>("flush chain", table, name, (target) => encodeByName("flush chain", target, name));
}

export function deleteChain(table: Table, name: string): DirectCommand {
  return new Command<true>("delete chain", table, name, (target) => encodeByName("delete chain", target, name));
}

function buildRuleCommand(
  position: "first" | "last",
  table: Table,
  chain: string,
  rule: Rule,
  comment?: string,
): Command {
  const rest = `${chain} ${formatRule(rule)}${comment === undefined ? "" : ` comment "${comment}"`}`;
  const encode = (target: Table) => {
    const scope: RuleScope = { tableFamily: target.family };
    const expressions = rule.flatMap((statement) => statement.encode?.(scope) ?? []);
    return encodeRule(target, chain, expressions, position, comment);
  };
  const isDirect = rule.every((statement) => statement.encode !== undefined);
  return new Command<boolean>(
    position === "first" ? "insert rule" : "add rule",
    table,
    rest,
    isDirect ? encode : undefined,
  );
}

/** Adds a rule at the end of a chain. */
export function addRule<Part extends Statement>(
  table: Table,
  chain: string,
  rule: readonly Part[],
  comment?: string,
): RuleCommand<Part> {
  return buildRuleCommand("last", table, chain, rule, comment) as RuleCommand<Part>;
}

/** Adds a rule at the start of a chain. */
export function insertRule<Part extends Statement>(
  table: Table,
  chain: string,
  rule: readonly Part[],
  comment?: string,
): RuleCommand<Part> {
  return buildRuleCommand("first", table, chain, rule, comment) as RuleCommand<Part>;
}

export function insertRuleBefore(table: Table, chain: string, handle: number, rule: Rule): Command {
  return new Command<false>("insert rule", table, `${chain} position ${handle} ${formatRule(rule)}`, undefined);
}

export function deleteRule(table: Table, chain: string, handle: number): Command {
  return new Command<false>("delete rule", table, `${chain} handle ${handle}`, undefined);
}

/** Adds a chain with its rules. The rules may lead only to chains that were added earlier. */
export function buildChain(table: Table, name: string, rules: readonly Rule[], hook?: Hook): Command[] {
  return [addChain(table, name, hook), ...rules.map((rule) => addRule(table, name, rule))];
}

/** Replaces the rules of an existing chain. */
export function refillChain(table: Table, name: string, rules: readonly Rule[]): Command[] {
  return [flushChain(table, name), ...rules.map((rule) => addRule(table, name, rule))];
}
