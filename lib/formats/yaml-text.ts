import {
  Composer,
  type CST,
  type Document,
  type DocumentOptions,
  isAlias,
  isMap,
  isNode,
  isSeq,
  LineCounter,
  type Node,
  type ParseOptions,
  type SchemaOptions,
  visit,
  type YAMLError,
} from "yaml";
import { messageOf } from "../error.ts";
import { DocumentError, formatCodePoint, INVISIBLE, type TextPosition } from "./encoding.ts";
import { describeNesting } from "./limits.ts";
import { findYamlProblem, readYamlTokens } from "./yaml-limits.ts";

type Content = Document.Parsed;
type Options = ParseOptions & DocumentOptions & SchemaOptions;

const MAX_YAML_CHARACTERS = 4 * 1024 * 1024;
/** The library's messages quote the input, which can be a whole file. */
const MAX_MESSAGE_LENGTH = 200;
/** How much of the text after the first tab shows whether tabs are used for indentation. */
const TAB_SAMPLE_LENGTH = 16_384;

/** A parsed YAML 1.2 document with source positions. */
export interface YamlText {
  readonly value: unknown;
  positionOf(path: readonly string[]): TextPosition;
}

/** Throws a {@link DocumentError} if the text is invalid. */
export function parseYamlText(original: string): YamlText {
  const [text, lines] = [prepareText(original), new LineCounter()];
  const [content, second] = composeDocuments(text, lines, { merge: false });
  if (content === undefined) throw new Error("the YAML composer returned no document");
  rejectError(text, content.errors[0], lines);
  if (second !== undefined)
    throw new DocumentError(
      "a second document begins here: move it to a separate file",
      positionAt(lines, second.range[0]),
    );
  return toYamlText(content, lines, 0);
}

/** Returns true if {@link parseYamlText} accepts the text only after converting its tab indentation. */
export function hasConvertedTabs(text: string): boolean {
  if (prepareText(text) === text) return false;
  const sample = text.slice(0, text.search(/^\t/m) + TAB_SAMPLE_LENGTH);
  const [content] = composeDocuments(sample, new LineCounter(), {});
  return content?.errors[0]?.code === "TAB_AS_INDENT";
}

/**
 * Parses a stream of documents and omits the empty ones. Numbers and Booleans stay text, exactly as written, so that
 * `1.10` does not become `1.1`. Throws a {@link DocumentError} if the text is invalid.
 */
export function parseYamlStream(original: string): YamlText[] {
  const [text, lines] = [prepareText(original), new LineCounter()];
  const documents: YamlText[] = [];
  const aliased = { values: 0 };
  for (const content of composeDocuments(text, lines, { merge: true })) {
    // An unknown tag is only a warning in YAML, and turns `!web` into an empty value.
    rejectError(text, content.errors[0] ?? content.warnings[0], lines);
    visit(content, {
      Scalar(key, node) {
        const isNull = node.value === null && key !== "key";
        if (!isNull && typeof node.value !== "string" && typeof node.value !== "symbol") node.value = node.source;
      },
    });
    const parsed = toYamlText(content, lines, content.contents?.range[0] ?? 0, aliased);
    if (parsed.value !== null) documents.push(parsed);
  }
  return documents;
}

/**
 * Parses YAML that another program has written or accepted, in that program's dialect. `isValid` is false if the
 * library has recovered from an error. Throws a {@link DocumentError} if the text exceeds a limit.
 */
export function parseForeignYaml(text: string, options: Options): { value: unknown; isValid: boolean }[] {
  const lines = new LineCounter();
  const aliased = { values: 0 };
  return Array.from(composeDocuments(text, lines, options), (content) => ({
    value: toYamlText(content, lines, 0, aliased).value,
    isValid: content.errors.length === 0,
  }));
}

/** Yields at least one document. Only the first error and the first warning of the text are sure to be recorded. */
function composeDocuments(text: string, lines: LineCounter, options: Options): Generator<Content> {
  // `findYamlProblem` checks the keys.
  const composer = new Composer({ version: "1.2", uniqueKeys: false, logLevel: "error", ...options });
  // The library has no option to stop at an error, and creates an Error with a stack trace for each one.
  const record: (...problem: unknown[]) => void = composer["onError"];
  const recorded = new Set<boolean>();
  composer["onError"] = (source: unknown, code: string, message: string, isWarning = false): void => {
    if (!recorded.has(isWarning)) record(source, code, message, isWarning);
    recorded.add(isWarning);
  };
  return composer.compose(stopAtError(readYamlTokens(text, lines)), true, text.length);
}

function* stopAtError(tokens: Iterable<CST.Token>): Generator<CST.Token> {
  for (const token of tokens) {
    yield token;
    if (token.type === "error") return;
  }
}

function toYamlText(content: Content, lines: LineCounter, start: number, aliased = { values: 0 }): YamlText {
  const before = aliased.values;
  const problem = findYamlProblem(content.contents, aliased);
  if (problem !== undefined) throw new DocumentError(problem.reason, positionAt(lines, problem.offset));
  if (aliased.values > before) bindAliases(content);
  return {
    value: toPlainValue(content, positionAt(lines, start)),
    positionOf: (path) => positionAt(lines, offsetOf(content, path, start)),
  };
}

function positionAt(lines: LineCounter, offset: number): TextPosition {
  const { line, col } = lines.linePos(offset);
  return { line: Math.max(1, line), column: Math.max(1, col) };
}

function rejectError(text: string, error: YAMLError | undefined, lines: LineCounter): void {
  if (error === undefined) return;
  const invisible = INVISIBLE.exec(text);
  if (invisible !== null)
    throw new DocumentError(
      `invisible character (${formatCodePoint(invisible[0])}): replace it with a space`,
      positionAt(lines, invisible.index),
    );
  throw new DocumentError(describeYamlError(error.code, firstLine(error.message)), positionAt(lines, error.pos[0]));
}

/**
 * Checks the size, and converts tab indentation, which YAML forbids, to spaces. Leaves the tabs if the indentation
 * mixes tabs and spaces, so that the meaning depends on the tab width.
 */
function prepareText(text: string): string {
  if (text.length > MAX_YAML_CHARACTERS)
    throw new DocumentError(`a YAML file can have at most ${MAX_YAML_CHARACTERS} characters`, { line: 1, column: 1 });
  if (!text.includes("\t") || /^ +\S/m.test(text) || /^\t* +\t/m.test(text)) return text;
  return text.replace(/^\t+/gm, (tabs) => "  ".repeat(tabs.length));
}

function describeYamlError(code: string, message: string): string {
  if (code === "TAB_AS_INDENT") return "indentation mixes tabs and spaces: use only spaces";
  if (code === "RESOURCE_EXHAUSTION") return describeNesting();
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
  try {
    return content.toJS({ maxAliasCount: -1 });
  } catch (cause) {
    throw new DocumentError(firstLine(messageOf(cause)), start);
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
  return message.slice(0, MAX_MESSAGE_LENGTH).split("\n")[0] ?? "";
}
