import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";

/** A position in a text file. Lines and columns start at 1. */
export interface TextPosition {
  readonly line: number;
  readonly column: number;
}

/** A syntax or encoding error at a position in a file. */
export class DocumentError extends Error {
  readonly position: TextPosition;
  /** The message without the position. */
  readonly reason: string;

  constructor(reason: string, position: TextPosition) {
    super(`${formatTextPosition(position)}: ${reason}`);
    this.name = "DocumentError";
    this.reason = reason;
    this.position = position;
  }
}

export function formatTextPosition({ line, column }: TextPosition): string {
  return `line ${line}, column ${column}`;
}

export function positionAt(text: string, offset: number): TextPosition {
  const end = Math.min(Math.max(0, offset), text.length);
  let [line, start] = [1, 0];
  for (let at = text.indexOf("\n"); at >= 0 && at < end; at = text.indexOf("\n", at + 1)) {
    line++;
    start = at + 1;
  }
  return { line, column: end - start + 1 };
}

/** Like {@link positionAt}, for many offsets in one text. */
export function indexPositions(text: string): (offset: number) => TextPosition {
  const starts = [0];
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) starts.push(at + 1);
  return (offset) => {
    let [line, end] = [1, starts.length];
    while (line < end) {
      const middle = (line + end) >> 1;
      if ((starts[middle] ?? 0) <= offset) line = middle + 1;
      else end = middle;
    }
    return { line, column: offset - (starts[line - 1] ?? 0) + 1 };
  };
}

/** Unicode spaces and invisible characters that often appear in text copied from web pages. */
export const INVISIBLE = /[\u00a0\u00ad\u200b-\u200f\u2028-\u202f\u2060\ufeff]/;

/** Formats a character's code point, such as `U+00A0`. */
export function formatCodePoint(character: string): string {
  return `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`;
}

/**
 * Decodes UTF-8, or UTF-16 with a byte order mark, and converts CR line endings to LF. Throws a {@link DocumentError}
 * at the first byte that is not text in that encoding.
 */
export function decodeText(bytes: Uint8Array): string {
  const text = new TextDecoder(getBOMEncoding(bytes) ?? "utf-8").decode(bytes).replace(/\r(?!\n)/g, "\n");
  // The decoder replaces invalid bytes with U+FFFD. NUL comes from binary files, UTF-32 and UTF-16 without a mark.
  const invalid = text.search(/[\0\uFFFD]/);
  if (invalid < 0) return text;
  throw new DocumentError("invalid UTF-8 character: save the file as plain text in UTF-8", positionAt(text, invalid));
}
