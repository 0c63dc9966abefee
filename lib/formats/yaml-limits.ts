import { type Alias, isAlias, isCollection, isMap, isNode, isPair, isScalar, type Node, type YAMLMap } from "yaml";
import { DUPLICATE_KEY, describeNesting, MAX_NESTING, type TextProblem } from "./limits.ts";

export const MAX_ALIASED_VALUES = 1_000_000;
/** A long text counts as several values. */
const CHARACTERS_PER_VALUE = 100;

/**
 * Finds the first duplicate key, excessive nesting, or the alias with which a small document would expand to a huge
 * value. The parser's own checks take quadratic time for keys, and limit the uses of an anchor regardless of its size.
 * `aliased` counts the repeated values of all documents in a file.
 */
export function findYamlProblem(root: unknown, aliased: { values: number }): TextProblem | undefined {
  /** The number of values in each anchor. It is infinite until the anchor ends, which reveals a cycle. */
  const anchors = new Map<string, { size: number }>();
  let problem: TextProblem | undefined;
  const report = (node: Node, reason: string): void => {
    problem ??= { reason, offset: node.range?.[0] ?? 0 };
  };

  const measureAlias = (alias: Alias): number => {
    const size = anchors.get(alias.source)?.size ?? 0;
    if (!Number.isFinite(size)) report(alias, "an alias cannot refer to a value that contains it");
    aliased.values += size;
    if (aliased.values > MAX_ALIASED_VALUES)
      report(alias, `the aliases of a file can repeat at most ${MAX_ALIASED_VALUES} values`);
    return size;
  };

  const measure = (node: unknown, depth: number): number => {
    if (isPair(node)) return measure(node.key, depth) + measure(node.value, depth);
    if (isCollection(node) && depth > MAX_NESTING) report(node, describeNesting());
    if (!isNode(node) || problem !== undefined) return 0;
    if (isAlias(node)) return measureAlias(node);
    const anchor = { size: Number.POSITIVE_INFINITY };
    if (node.anchor !== undefined) anchors.set(node.anchor, anchor);
    const duplicate = isMap(node) ? findDuplicateKey(node) : undefined;
    if (duplicate !== undefined) report(duplicate, DUPLICATE_KEY);
    const items: readonly unknown[] = isCollection(node) ? node.items : [];
    anchor.size = items.reduce((sum: number, item) => sum + measure(item, depth + 1), countOwnValues(node));
    return anchor.size;
  };

  measure(root, 1);
  return problem;
}

function countOwnValues(node: Node): number {
  const length = isScalar(node) ? (node.source?.length ?? 0) : 0;
  return 1 + Math.floor(length / CHARACTERS_PER_VALUE);
}

function findDuplicateKey({ items }: YAMLMap): Node | undefined {
  const seen = new Set<unknown>();
  return items
    .map(({ key }) => key)
    .filter(isScalar)
    .find(({ value }) => seen.size === seen.add(value).size);
}
