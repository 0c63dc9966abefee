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
  const before = text.slice(0, Math.max(0, offset));
  return { line: before.split("\n").length, column: before.length - before.lastIndexOf("\n") };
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
