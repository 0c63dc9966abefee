import { createScanner, type JSONVisitor, type ParseError, printParseErrorCode, visit } from "jsonc-parser";
import {
  DocumentError,
  formatCodePoint,
  INVISIBLE,
  indexPositions,
  positionAt,
  type TextPosition,
} from "./encoding.ts";
import type { TextProblem } from "./limits.ts";

const TYPOGRAPHIC = /^[\u2018-\u201f\u00ab\u00bb\u2032\u2033\uff02]/;
const DEPTH_CHANGES: Readonly<Record<string, number>> = { "[": 1, "{": 1, "]": -1, "}": -1 };
const MAX_WORD_SHOWN = 40;
/** Thrown to end a visit, which the library cannot do otherwise. */
const STOP = Symbol("stop");

/** Explains the first syntax error in text that JSON.parse rejected, and suggests a fix. */
export function jsonSyntaxError(text: string): DocumentError {
  return toDocumentError(text, findFirstError(text));
}

/** Returns the syntax error of JSON that is valid until it ends too early. Such text is not valid YAML either. */
export function jsonTruncationError(text: string): DocumentError | undefined {
  const first = findFirstError(text);
  if (first === undefined) return undefined;
  const isInString = printParseErrorCode(first.error) === "UnexpectedEndOfString";
  const isAtEnd = first.offset + (isInString ? first.length : 0) >= text.trimEnd().length;
  return isAtEnd ? toDocumentError(text, first) : undefined;
}

function toDocumentError(text: string, error: ParseError | undefined): DocumentError {
  const { reason, offset } = error === undefined ? { reason: "invalid JSON", offset: 0 } : explainError(text, error);
  return new DocumentError(reason, positionAt(text, offset));
}

function findFirstError(text: string): ParseError | undefined {
  let first: ParseError | undefined;
  visitUntilStopped(text, {
    onError(error, offset, length) {
      first = { error, offset, length };
      throw STOP;
    },
  });
  return first;
}

function visitUntilStopped(text: string, visitor: JSONVisitor): void {
  try {
    visit(text, visitor, { disallowComments: true, allowTrailingComma: false });
  } catch (error) {
    if (error !== STOP) throw error;
  }
}

/** Where a key or a list item begins, and where its value does. */
interface Entry {
  readonly offset: number;
  readonly valueOffset: number;
}

/**
 * Returns a function that finds the position of the key or list item at a path in valid JSON, or of its nearest
 * existing ancestor. It scans only the lists and objects along the path, and each of them only once.
 */
export function createJsonLocator(text: string): (path: readonly string[]) => TextPosition {
  const toPosition = indexPositions(text);
  const root = text.search(/\S/);
  const containers = new Map<number, ReadonlyMap<string, Entry>>();
  return (path) => {
    let entry: Entry = { offset: root, valueOffset: root };
    for (const name of path) {
      const child = containers.getOrInsertComputed(entry.valueOffset, (start) => listEntries(text, start)).get(name);
      if (child === undefined) break;
      entry = child;
    }
    return toPosition(entry.offset);
  };
}

/** Returns the entries of the value at `start` by key or index. The last duplicate wins, as in JSON.parse. */
function listEntries(text: string, start: number): Map<string, Entry> {
  const entries = new Map<string, Entry>();
  const scanner = createScanner(text, true);
  const next = (): string => {
    scanner.scan();
    return text.charAt(scanner.getTokenOffset());
  };
  scanner.setPosition(start);
  const opening = next();
  if (opening !== "[" && opening !== "{") return entries;
  for (let token = next(), depth = 1, isAtEntry = true; depth > 0 && token !== ""; token = next()) {
    if (isAtEntry && token !== "]" && token !== "}") {
      const offset = scanner.getTokenOffset();
      const name = opening === "{" ? scanner.getTokenValue() : String(entries.size);
      if (opening === "{" && next() === ":") token = next();
      entries.set(name, { offset, valueOffset: scanner.getTokenOffset() });
    }
    depth += DEPTH_CHANGES[token] ?? 0;
    isAtEntry = depth === 1 && token === ",";
  }
  return entries;
}

export interface RepeatedKey {
  readonly name: string;
  readonly offset: number;
  /** Offset of the key's first occurrence. */
  readonly first: number;
}

/** Finds the first `max` keys that occur more than once in the same object. */
export function findDuplicateKeyOffsets(text: string, max: number): RepeatedKey[] {
  const found: RepeatedKey[] = [];
  const objects: Map<string, number>[] = [];
  visitUntilStopped(text, {
    onObjectBegin: () => void objects.push(new Map()),
    onObjectEnd: () => void objects.pop(),
    onObjectProperty(name, offset) {
      const first = objects.at(-1)?.getOrInsert(name, offset) ?? offset;
      if (first !== offset && found.push({ name, offset, first }) === max) throw STOP;
    },
  });
  return found;
}

function explainError(text: string, { error, offset, length }: ParseError): TextProblem {
  const remaining = text.slice(offset);
  const before = text.slice(0, offset).trimEnd();
  const explainHere = (reason: string): TextProblem => ({ reason, offset });
  if (before.endsWith(",") && /^\s*[\]}]/.test(remaining))
    return { reason: "trailing comma: remove it", offset: before.length - 1 };
  if (/^(?:\/\/|\/\*|#)/.test(remaining)) return explainHere("JSON does not allow comments: remove this comment");
  if (INVISIBLE.test(remaining.slice(0, 1)))
    return explainHere(`invisible character (${formatCodePoint(remaining)}): remove it or replace it with a space`);
  if (TYPOGRAPHIC.test(remaining))
    return explainHere(`typographic quote (${remaining.slice(0, 1)}): replace it with "`);
  if (remaining.startsWith("'")) return explainHere("JSON strings require double quotes, not single quotes");
  const word = /^[\p{L}_][\p{L}\p{N}_.-]*/u.exec(remaining)?.[0];
  if (word !== undefined && /^\s*:/.test(remaining.slice(word.length)))
    return explainHere(`enclose the key ${word.slice(0, MAX_WORD_SHOWN)} in double quotes`);
  switch (printParseErrorCode(error)) {
    case "CommaExpected":
      return { reason: "missing comma after this value", offset: before.length - 1 };
    case "ColonExpected":
      return { reason: "missing colon after this key", offset: before.length - 1 };
    case "CloseBraceExpected":
    case "CloseBracketExpected":
    case "UnexpectedEndOfComment":
      return explainHere("unexpected end of file: a closing bracket is missing or the file is truncated");
    case "EndOfFileExpected":
      return explainHere("unexpected content after the end of the document: remove it or the extra closing bracket");
    case "UnexpectedEndOfString":
      return explainHere("unterminated string: add the closing quote");
    case "InvalidEscapeCharacter":
    case "InvalidUnicode":
      return explainHere("invalid escape sequence: write a backslash as \\\\");
    case "InvalidCharacter":
      return explainHere("tab or other control character in a string: use \\t or a space");
    case "PropertyNameExpected":
      return explainHere("expected a key in double quotes");
    default:
      if (remaining.trim() === "") return explainHere("unexpected end of file: the file is truncated");
      return explainHere(describeInvalidValue(word ?? remaining.slice(0, Math.max(1, length))));
  }
}

function describeInvalidValue(word: string): string {
  const literal = { true: "true", false: "false", null: "null", none: "null" }[word.toLowerCase()];
  if (literal !== undefined) return `${word} must be written as ${literal} in JSON`;
  return `${word.slice(0, MAX_WORD_SHOWN)} is not a valid value: enclose strings in double quotes`;
}
