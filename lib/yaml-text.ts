import { isAlias, isMap, isNode, isSeq, LineCounter, parseDocument } from "yaml";
import { DocumentError, formatCodePoint, INVISIBLE, type TextPosition } from "./encoding.ts";

type Content = ReturnType<typeof parseDocument>;

/** A parsed YAML 1.2 document with source positions. */
export interface YamlText {
  readonly value: unknown;
  positionOf(path: readonly string[]): TextPosition;
}

/** Throws a {@link DocumentError} if the text is invalid. */
export function parseYamlText(text: string): YamlText {
  const lines = new LineCounter();
  const content = parseDocument(text, { lineCounter: lines, version: "1.2", merge: false });
  const positionAt = (offset: number): TextPosition => {
    const { line, col } = lines.linePos(offset);
    return { line: Math.max(1, line), column: Math.max(1, col) };
  };
  const [error] = content.errors;
  if (error !== undefined) {
    const spaced = error.code === "TAB_AS_INDENT" ? expandTabIndentation(text) : undefined;
    if (spaced !== undefined) return parseYamlText(spaced);
    const invisible = INVISIBLE.exec(text);
    if (invisible !== null)
      throw new DocumentError(
        `invisible character (${formatCodePoint(invisible[0])}): replace it with a space`,
        positionAt(invisible.index),
      );
    throw new DocumentError(describeYamlError(error.code, firstLine(error.message)), positionAt(error.pos[0]));
  }
  return { value: toPlainValue(content, positionAt(0)), positionOf: (path) => positionAt(offsetOf(content, path)) };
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
  if (code === "MULTIPLE_DOCS") return "a second document begins here: move it to a separate file";
  return message;
}

/** Limits aliases, because a small document could otherwise expand to a huge value. */
function toPlainValue(content: Content, start: TextPosition): unknown {
  try {
    return content.toJS({ maxAliasCount: 100 });
  } catch (cause) {
    throw new DocumentError(cause instanceof Error ? cause.message : String(cause), start);
  }
}

/** Returns the offset of the node at `path`, or of its nearest existing ancestor. */
function offsetOf(content: Content, path: readonly string[]): number {
  let node: unknown = content.contents;
  let offset = 0;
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
