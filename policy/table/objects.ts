import type { Hook } from "../../kernel/packet-path/hooks.ts";
import type { DirectSet } from "../../kernel/packet-path/rules/sets.ts";
import type { DirectStatement, Table } from "../../kernel/packet-path/rules/syntax.ts";
import type { Member } from "./member.ts";

// The objects of the policy table. Most chains and sets are named after a digest of their definition, so equal
// definitions share one object, and a changed definition is a new object that replaces the old one atomically.

export const POLICY_TABLE = "dcos_policy";
export const TABLE: Table = { family: "inet", name: POLICY_TABLE };

/** A map has verdicts. */
export interface TableSet extends DirectSet {
  readonly data?: "verdict";
  /** Returns the keys that a workload contributes. Present only if the elements derive from all workloads. */
  readonly keysOf?: (member: Member) => readonly string[];
  /** If present, only workloads with one of these terms contribute keys. */
  readonly terms?: readonly string[];
}

/** A match or an action. */
export interface Statement extends DirectStatement {
  /** Identifies the statement in digests instead of its text. Chain names depend on it, so it must not change. */
  readonly identity?: string;
  /** The objects that must exist as long as the statement does. */
  readonly chain?: Chain;
  readonly set?: TableSet;
}

export type TableRule = readonly Statement[];

export interface Chain {
  readonly name: string;
  readonly hook?: Hook;
  readonly rules: readonly TableRule[];
}

/** An element that a workload or a policy requires. */
export interface Entry {
  readonly set: TableSet;
  /** Hexadecimal, in the kernel's format. */
  readonly key: string;
  /** The chain to which a map element leads. A map element without a chain accepts the packet. */
  readonly chain?: Chain;
}

export interface ElementChanges {
  readonly set: TableSet;
  readonly removed: readonly string[];
  /** Keys with their verdicts: a chain name or `ACCEPT`. Only maps use the verdict. */
  readonly added: readonly (readonly [key: string, verdict: string])[];
}

/** The difference between two states of the table. */
export interface TableChange {
  readonly addedSets: readonly TableSet[];
  readonly addedChains: readonly Chain[];
  /** Existing chains whose rules are replaced. */
  readonly refilledChains: readonly Chain[];
  readonly elements: readonly ElementChanges[];
  readonly removedChains: readonly string[];
  readonly removedSets: readonly string[];
}

/** 96 bits make it infeasible to craft a selector or a rule that takes the place of another one. */
const DIGEST_DIGITS = 24;

export function nameByContent(prefix: string, content: string): string {
  return `${prefix}_${Bun.CryptoHasher.hash("sha256", content, "hex").slice(0, DIGEST_DIGITS)}`;
}

/** Returns a chain that is named after its rules. */
export function sharedChain(prefix: string, rules: readonly TableRule[]): Chain {
  return { name: nameByContent(prefix, formatRules(rules)), rules };
}

/** Returns a text that identifies the rules. */
export function formatRules(rules: readonly TableRule[]): string {
  return rules.map((rule) => rule.map(({ identity, text }) => identity ?? text).join(" ")).join("\n");
}
