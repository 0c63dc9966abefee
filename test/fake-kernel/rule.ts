import type { Rule } from "../../kernel/kernel.ts";
import { equalPrefix, type Prefix } from "../../lib/address.ts";
import { KernelRefusal } from "./refusal.ts";
import type { FakeStack } from "./state.ts";

/**
 * `ip rule add`. A rule without a priority is inserted just before the second rule; the first is the local table lookup
 * (fib_default_rule_pref).
 */
export function addRule(stack: FakeStack, { family, from, to, toPort, table, priority }: Rule): void {
  const position = priority ?? Math.max(0, (rulesOf(stack, family)[1]?.priority ?? 1) - 1);
  const rule: Rule = {
    family,
    table,
    priority: position,
    ...(to === undefined ? {} : { to }),
    ...(toPort === undefined ? {} : { toPort }),
    ...(from === undefined ? {} : { from }),
  };
  const same = (other: Rule) =>
    other.priority === position &&
    other.table === table &&
    equalTo(other.from, from) &&
    equalTo(other.to, to) &&
    Bun.deepEquals(other.toPort, toPort);
  if (rulesOf(stack, family).some(same)) throw new KernelRefusal("EEXIST");
  if (family === 6) stack.tables6.add(table);
  const later = stack.rules.findIndex((other) => other.family === family && (other.priority ?? 0) > position);
  stack.rules.splice(later < 0 ? stack.rules.length : later, 0, rule);
}

/** `ip rule delete`. Removes the first rule that matches all given attributes. */
export function deleteRule(stack: FakeStack, wanted: Rule): void {
  const index = stack.rules.findIndex(
    (rule) =>
      rule.family === wanted.family &&
      rule.table === wanted.table &&
      (wanted.priority === undefined || rule.priority === wanted.priority) &&
      (wanted.from === undefined || equalTo(rule.from, wanted.from)) &&
      (wanted.toPort === undefined || Bun.deepEquals(rule.toPort, wanted.toPort)) &&
      (wanted.to === undefined || equalTo(rule.to, wanted.to)),
  );
  if (index < 0) throw new KernelRefusal("ENOENT");
  stack.rules.splice(index, 1);
}

/** Returns one family's rules in evaluation order. */
export function rulesOf(stack: FakeStack, family: 4 | 6): Rule[] {
  return stack.rules.filter((rule) => rule.family === family);
}

function equalTo(a: Prefix | undefined, b: Prefix | undefined): boolean {
  return a === undefined || b === undefined ? a === b : equalPrefix(a, b);
}
