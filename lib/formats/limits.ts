/** Far more levels than any real document has, and far fewer than would overflow the stack of a recursive reader. */
export const MAX_NESTING = 200;
export const DUPLICATE_KEY = "Map keys must be unique";

/** Bounds the time and memory that parsing and validation can take. */
export interface Limits {
  readonly depth: number;
  /** The items of one list, or the keys of one object. */
  readonly entries: number;
  /** The entries of all lists and objects together. */
  readonly values: number;
}

/** Leaves 100 values for each task of the largest task file. */
export const DOCUMENT_LIMITS: Limits = { depth: MAX_NESTING, entries: 100_000, values: 1_000_000 };
/** For files that describe a whole cluster, such as a backup or an export from Marathon. */
export const EXPORT_LIMITS: Limits = { depth: MAX_NESTING, entries: 1_000_000, values: 50_000_000 };

/** The reason for refusing a text, and its place. */
export interface TextProblem {
  readonly reason: string;
  readonly offset: number;
}

const QUOTE = 0x22;
const COMMA = 0x2c;
const OPEN_BRACKET = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

export function describeNesting(depth = MAX_NESTING): string {
  return `values can be nested at most ${depth} levels deep`;
}

/** Finds the first place at which JSON text, which need not be valid, exceeds a limit. */
export function findJsonExcess(text: string, limits = DOCUMENT_LIMITS): TextProblem | undefined {
  const outerEntries: number[] = [];
  let entries = 1;
  let values = 0;
  for (let offset = 0; offset < text.length; offset++) {
    const code = text.charCodeAt(offset);
    if (code === QUOTE) offset = findClosingQuote(text, offset);
    else if (code === CLOSE_BRACKET || code === CLOSE_BRACE) entries = outerEntries.pop() ?? 1;
    else if (code === OPEN_BRACKET || code === OPEN_BRACE) {
      if (outerEntries.push(entries) > limits.depth) return { reason: describeNesting(limits.depth), offset };
      entries = 1;
      values++;
    } else if (code !== COMMA) continue;
    else if (++entries > limits.entries)
      return { reason: `a list or an object can have at most ${limits.entries} entries`, offset };
    else if (++values > limits.values) return { reason: `a document can have at most ${limits.values} values`, offset };
  }
  return undefined;
}

function findClosingQuote(text: string, opening: number): number {
  let offset = opening + 1;
  while (offset < text.length && text.charCodeAt(offset) !== QUOTE)
    offset += text.charCodeAt(offset) === BACKSLASH ? 2 : 1;
  return offset;
}
