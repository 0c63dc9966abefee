import { type Node, type ParseError, parseTree, printParseErrorCode } from "jsonc-parser";
import { DocumentError, formatCodePoint, INVISIBLE, positionAt } from "./encoding.ts";

const TYPOGRAPHIC = /^[\u2018-\u201f\u00ab\u00bb\u2032\u2033\uff02]/;

/** Explains the first syntax error in text that JSON.parse rejected, and suggests a fix. */
export function jsonSyntaxError(text: string): DocumentError {
  const errors: ParseError[] = [];
  parseTree(text, errors, { disallowComments: true, allowTrailingComma: false });
  const first = errors.toSorted((a, b) => a.offset - b.offset)[0];
  const { reason, offset } = first === undefined ? { reason: "invalid JSON", offset: 0 } : explainError(text, first);
  return new DocumentError(reason, positionAt(text, offset));
}

/** Returns the offset of the key or array element at `path`, or of its nearest existing ancestor. */
export function jsonOffset(text: string, path: readonly string[]): number {
  let node: Node | undefined = parseTree(text);
  let offset = node?.offset ?? 0;
  for (const name of path) {
    if (node?.type === "array") {
      node = node.children?.[Number(name)];
      if (node === undefined) return offset;
      offset = node.offset;
    } else {
      // The last duplicate wins, as in JSON.parse.
      const [key, value]: Node[] =
        node?.children?.findLast(({ children }) => children?.[0]?.value === name)?.children ?? [];
      if (key === undefined) return offset;
      offset = key.offset;
      node = value;
    }
  }
  return offset;
}

export interface RepeatedKey {
  readonly name: string;
  readonly offset: number;
  /** Offset of the key's first occurrence. */
  readonly first: number;
}

/** Finds keys that occur more than once in the same object. */
export function findDuplicateKeyOffsets(text: string): RepeatedKey[] {
  const found: RepeatedKey[] = [];
  const nodes = [parseTree(text)];
  for (let node = nodes.pop(); node !== undefined; node = nodes.pop()) {
    const known = new Map<string, number>();
    for (const child of node.children ?? []) {
      const [key, value] = child.type === "property" ? (child.children ?? []) : [undefined, child];
      if (value !== undefined) nodes.push(value);
      if (key === undefined) continue;
      const first = known.get(key.value);
      if (first === undefined) known.set(key.value, key.offset);
      else found.push({ name: key.value, offset: key.offset, first });
    }
  }
  return found.sort((a, b) => a.offset - b.offset);
}

interface Explanation {
  readonly reason: string;
  readonly offset: number;
}

function explainError(text: string, { error, offset, length }: ParseError): Explanation {
  const remaining = text.slice(offset);
  const before = text.slice(0, offset).trimEnd();
  const explainHere = (reason: string): Explanation => ({ reason, offset });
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
    return explainHere(`enclose the key ${word} in double quotes`);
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
  return `${word.slice(0, 40)} is not a valid value: enclose strings in double quotes`;
}
