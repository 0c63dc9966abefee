import {
  type Alias,
  type CST,
  isAlias,
  isCollection,
  isMap,
  isNode,
  isPair,
  isScalar,
  Lexer,
  type LineCounter,
  type Node,
  Parser,
  type YAMLMap,
} from "yaml";
import { DocumentError, positionAt } from "./encoding.ts";
import { DOCUMENT_LIMITS, DUPLICATE_KEY, describeNesting, MAX_NESTING, type TextProblem } from "./limits.ts";

/** YAML takes many times as long to parse as JSON, so its limits are lower. */
const YAML_LIMITS = {
  documents: 5000,
  keys: 10_000,
  items: 20_000,
  /** Consecutive line breaks, indentations, anchors and tags, which the parser searches again for later tokens. */
  fillers: 10_000,
} as const;

const FILLER_STARTS = " \t\r\n&!";
/** Besides the open collections, the parser's stack holds the document and a scalar. */
const MAX_STACK = MAX_NESTING + 2;
/** The separators are counted after this many lexemes, so that a more specific problem near the start is reported. */
const LEXEMES_BEFORE_COUNT = 20_000;

export const MAX_ALIASED_VALUES = 1_000_000;
/** A long text counts as several values. */
const CHARACTERS_PER_VALUE = 100;

/**
 * Yields the syntax tree of each document, like the library's `Parser.parse`. Throws a {@link DocumentError} as soon as
 * the text exceeds a limit, without reading the rest.
 */
export function* readYamlTokens(text: string, lines: LineCounter): Generator<CST.Token> {
  const parser = new Parser(lines.addNewLine);
  const refuse = (reason: string, offset = parser.offset): never => {
    throw new DocumentError(reason, positionAt(text, offset));
  };
  let [lexemes, fillers, documents] = [0, 0, 0];
  const countDocument = (token: CST.Token): CST.Token => {
    if (token.type === "document" && ++documents > YAML_LIMITS.documents)
      refuse(`a YAML file can have at most ${YAML_LIMITS.documents} documents`, token.offset);
    return token;
  };
  lines.addNewLine(0);
  for (const lexeme of new Lexer().lex(text)) {
    for (const token of parser.next(lexeme)) yield countDocument(token);
    const { stack } = parser;
    if (stack.length > MAX_STACK) refuse(describeNesting(), stack[MAX_NESTING + 1]?.offset);
    const innermost = stack.at(-1);
    const excess = innermost && describeExcess(innermost);
    if (excess !== undefined) refuse(excess, innermost?.offset);
    fillers = FILLER_STARTS.includes(lexeme.charAt(0)) ? fillers + 1 : 0;
    if (fillers > YAML_LIMITS.fillers) refuse("too many blank lines, anchors or tags follow each other");
    if (++lexemes === LEXEMES_BEFORE_COUNT && countSeparators(text) > DOCUMENT_LIMITS.values)
      refuse(`a YAML file can have at most ${DOCUMENT_LIMITS.values} lines and values`, 0);
  }
  for (const token of parser.end()) yield countDocument(token);
}

function describeExcess(token: CST.Token): string | undefined {
  // The last item can be empty, and only hold the spaces after the previous one.
  const entries = "items" in token ? token.items.length - 1 : 0;
  if (entries <= YAML_LIMITS.keys) return undefined;
  const isMapping = token.type === "block-map" || (token.type === "flow-collection" && token.start.source === "{");
  if (isMapping) return `a YAML mapping can have at most ${YAML_LIMITS.keys} keys`;
  return entries > YAML_LIMITS.items ? `a YAML list can have at most ${YAML_LIMITS.items} items` : undefined;
}

/** Estimates the number of values in a fraction of the time that the lexer would take. */
function countSeparators(text: string): number {
  const separator = /[\n,[{]|[-?] (?=[-?] )/g;
  let count = 0;
  while (count <= DOCUMENT_LIMITS.values && separator.test(text)) count++;
  return count;
}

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
