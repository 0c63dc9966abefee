import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isSeq,
  LineCounter,
  type Node,
  parseAllDocuments,
  parseDocument,
  visit,
} from "yaml";
import { DocumentError, formatCodePoint, INVISIBLE, type TextPosition } from "./encoding.ts";
import { NESTING_PROBLEM } from "./limits.ts";
import { findYamlProblem } from "./yaml-limits.ts";

type Content = Document.Parsed;

/** {@link findYamlProblem} checks the keys and the aliases. */
const OPTIONS = { version: "1.2", uniqueKeys: false } as const;

/** A parsed YAML 1.2 document with source positions. */
export interface YamlText {
  readonly value: unknown;
  positionOf(path: readonly string[]): TextPosition;
}

/** Throws a {@link DocumentError} if the text is invalid. */
export function parseYamlText(text: string): YamlText {
  const lines = new LineCounter();
  const content = parseDocument(text, { lineCounter: lines, ...OPTIONS, merge: false });
  const [error] = content.errors;
  if (error !== undefined) return parseYamlText(repairOrThrow(text, error, lines));
  return toYamlText(content, lines, 0);
}

/** Returns true if {@link parseYamlText} accepts the text only after converting its tab indentation. */
export function hasConvertedTabs(text: string): boolean {
  if (!/^\t/m.test(text) || expandTabIndentation(text) === undefined) return false;
  return parseDocument(text, OPTIONS).errors[0]?.code === "TAB_AS_INDENT";
}

/**
 * Parses a stream of documents and omits the empty ones. Numbers and Booleans stay text, exactly as written, so that
 * `1.10` does not become `1.1`. Throws a {@link DocumentError} if the text is invalid.
 */
export function parseYamlStream(text: string): YamlText[] {
  const lines = new LineCounter();
  const stream = parseAllDocuments(text, { lineCounter: lines, ...OPTIONS, merge: true, logLevel: "error" });
  const parts = "empty" in stream ? [stream] : stream;
  // An unknown tag is only a warning in YAML, and turns `!web` into an empty value.
  const [error] = parts.flatMap(({ errors, warnings }) => [...errors, ...warnings]);
  if (error !== undefined) return parseYamlStream(repairOrThrow(text, error, lines));
  return stream.flatMap((content) => {
    visit(content, {
      Scalar(key, node) {
        const isNull = node.value === null && key !== "key";
        if (!isNull && typeof node.value !== "string" && typeof node.value !== "symbol") node.value = node.source;
      },
    });
    const parsed = toYamlText(content, lines, content.contents?.range[0] ?? 0);
    return parsed.value === null ? [] : parsed;
  });
}

function toYamlText(content: Content, lines: LineCounter, start: number): YamlText {
  const problem = findYamlProblem(content.contents);
  if (problem !== undefined) throw new DocumentError(problem.message, positionAt(lines, problem.offset));
  return {
    value: toPlainValue(content, positionAt(lines, start)),
    positionOf: (path) => positionAt(lines, offsetOf(content, path, start)),
  };
}

function positionAt(lines: LineCounter, offset: number): TextPosition {
  const { line, col } = lines.linePos(offset);
  return { line: Math.max(1, line), column: Math.max(1, col) };
}

/** Returns the text without the error if its meaning is unambiguous. Otherwise, throws a {@link DocumentError}. */
function repairOrThrow(text: string, error: Content["errors"][number], lines: LineCounter): string {
  const spaced = error.code === "TAB_AS_INDENT" ? expandTabIndentation(text) : undefined;
  if (spaced !== undefined && spaced !== text) return spaced;
  const invisible = INVISIBLE.exec(text);
  if (invisible !== null)
    throw new DocumentError(
      `invisible character (${formatCodePoint(invisible[0])}): replace it with a space`,
      positionAt(lines, invisible.index),
    );
  throw new DocumentError(describeYamlError(error.code, firstLine(error.message)), positionAt(lines, error.pos[0]));
}

/**
 * Converts tab indentation, which YAML forbids, to spaces. Returns undefined if the indentation mixes tabs and spaces
 * so that the meaning depends on the tab width.
 */
function expandTabIndentation(text: string): string | undefined {
  if (/^ +\S/m.test(text) || /^\t* +\t/m.test(text)) return undefined;
  return text.replace(/^\t+/gm, (tabs) => "  ".repeat(tabs.length));
}

function describeYamlError(code: string, message: string): string {
  if (code === "TAB_AS_INDENT") return "indentation mixes tabs and spaces: use only spaces";
  if (code === "RESOURCE_EXHAUSTION") return NESTING_PROBLEM;
  if (code === "MULTIPLE_DOCS") return "a second document begins here: move it to a separate file";
  if (code === "TAG_RESOLVE_FAILED") return `${message}: YAML reads a word that starts with "!" as a tag`;
  return message;
}

/** Gives each alias its anchor as the only candidate. The parser would otherwise search all earlier aliases. */
function bindAliases(content: Content): void {
  const anchors = new Map<string, Node>();
  visit(content, {
    Value(_, node) {
      if (node.anchor !== undefined) anchors.set(node.anchor, node);
    },
    Alias(_, alias) {
      const [anchor, resolve] = [anchors.get(alias.source), alias.resolve.bind(alias)];
      const aliasResolveCache = anchor === undefined ? [] : [anchor];
      alias.resolve = (document, context) => resolve(document, context && { ...context, aliasResolveCache });
    },
  });
}

function toPlainValue(content: Content, start: TextPosition): unknown {
  bindAliases(content);
  try {
    return content.toJS({ maxAliasCount: -1 });
  } catch (cause) {
    throw new DocumentError(cause instanceof Error ? cause.message : String(cause), start);
  }
}

/** Returns the offset of the node at `path`, or of its nearest existing ancestor. */
function offsetOf(content: Content, path: readonly string[], start: number): number {
  let node: unknown = content.contents;
  let offset = start;
  for (const name of path) {
    const found = isAlias(node) ? undefined : childOf(node, name);
    if (found === undefined) break;
    offset = found.offset;
    node = found.value;
  }
  return offset;
}

function childOf(node: unknown, name: string): { offset: number; value: unknown } | undefined {
  if (isSeq(node)) {
    const item = node.items[Number(name)];
    return isNode(item) ? { offset: item.range?.[0] ?? 0, value: item } : undefined;
  }
  if (!isMap(node)) return undefined;
  const pair = node.items.find(({ key }) => isNode(key) && String(key) === name);
  if (pair === undefined || !isNode(pair.key)) return undefined;
  return { offset: pair.key.range?.[0] ?? 0, value: pair.value };
}

function firstLine(message: string): string {
  return message.split("\n")[0]?.replace(/ at line \d+, column \d+:?$/, "") ?? message;
}
