import { type Directive, trustRawLine } from "../../directive.ts";
import { BadValue, quoteValue } from "../values.ts";

// HAProxy's line syntax and marathon-lb's placeholders.

/** The words of a configuration line, with their original quotes and escapes. */
export type Line = readonly string[];

export type Placeholders = Readonly<Record<string, string | number | undefined>>;

const WORD = /(?:[^ \\'"#]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+/y;
/** The directives whose arguments can end with an escaped line break. */
const TAKES_TEXT = /^(?:option httpchk|tcp-check|http-check|http-(?:request|response) return) /;
const ESCAPES: Readonly<Record<string, string>> = { r: "\r", n: "\n", t: "\t" };

/**
 * Splits a template into trimmed lines without comments. Text without line breaks can use `\n` instead, as facts and
 * environment variables do. The escape `\r\n` belongs to a health check request and does not end a line.
 */
export function splitLines(text: string): string[] {
  const unescaped = text.includes("\n") ? text : text.replace(/\\r\\n|\\./g, (pair) => (pair === "\\n" ? "\n" : pair));
  const lines = unescaped.split(/\r?\n/).map((line) => line.replaceAll("\t", " ").trim());
  return lines.filter((line) => line !== "" && !line.startsWith("#"));
}

/** Throws a BadValue if HAProxy could not parse the line. Errors never quote the line, which can contain a secret. */
export function parseLine(text: string): Line {
  if (/\p{Cc}/u.test(text)) throw new BadValue("is too long or is not plain text", "use a shorter, plain text value");
  const words: string[] = [];
  for (let at = 0; at < text.length && text[at] !== "#";) {
    if (text[at] === " ") {
      at += 1;
      continue;
    }
    WORD.lastIndex = at;
    const [found] = WORD.exec(text) ?? [];
    if (found === undefined) throw new BadValue("has an unmatched quote or backslash", "correct the quoting");
    words.push(found);
    at += found.length;
  }
  checkLineBreaks(words);
  return words;
}

/** Throws a BadValue if the line is really several lines. HAProxy ignores the extra words of some directives. */
function checkLineBreaks(words: Line): void {
  const isBreak = (word: string, index: number): boolean =>
    /(?<!\\)\\(?:r|n|x0a)$/.test(word) || (index < 2 && /^[\w.:-]+\\r\\n/.test(word));
  if (!TAKES_TEXT.test(words.join(" ")) && words.some(isBreak))
    throw new BadValue(
      "has the characters \\r or \\n in place of a line break",
      "separate all lines with line breaks, or all lines with \\n",
    );
  const startsRule = (word: string, index: number): boolean =>
    index > 0 && word === "http-request" && /^(?:deny|reject|tarpit|auth|silent-drop)$/.test(words[index + 1] ?? "");
  if (words[0] !== "stats" && words.some(startsRule))
    throw new BadValue("has several directives on one line", "put each directive on its own line");
}

/** Returns the value that HAProxy reads from a word. */
export function decodeWord(raw: string): string {
  const decodeEscapes = (text: string): string =>
    text.replace(/\\(?:x([0-9a-f]{2})|([ #\\'"$rnt]))/g, (_, hex: string | undefined, character: string) =>
      hex === undefined ? (ESCAPES[character] ?? character) : String.fromCharCode(Number.parseInt(hex, 16)),
    );
  return raw.replace(
    /'([^']*)'|"((?:[^"\\]|\\.)*)"|((?:[^\\'"]|\\.)+)/g,
    (_, strong: string | undefined, weak: string | undefined, plain: string) => strong ?? decodeEscapes(weak ?? plain),
  );
}

/** The inverse of {@link decodeWord}. */
export function encodeWord(value: string): string {
  if (/\p{Cc}/u.test(value)) throw new BadValue("has a control character in a value", "remove the character");
  return /^[\w./:-]+$/.test(value) ? value : `'${value.replaceAll("'", "'\\''")}'`;
}

/** Separates a rule's action from its condition, which includes the `if` or `unless`. */
export function splitCondition(line: Line): { readonly action: Line; readonly condition: Line } {
  const at = line.findIndex((word, index) => index > 0 && (word === "if" || word === "unless"));
  return at < 0 ? { action: line, condition: [] } : { action: line.slice(0, at), condition: line.slice(at) };
}

export function renderLine(line: Line): Directive {
  return trustRawLine(line.join(" "));
}

/** Creates the error for a line that cannot be used in its template. */
export function unsupportedKeyword([keyword = ""]: Line): BadValue {
  return new BadValue(`uses the unsupported keyword ${quoteKeyword(keyword)}`, "remove that line");
}

/** Quotes a line's first word, unless that word could be a misplaced secret. */
export function quoteKeyword(keyword: string): string {
  return /^[a-z][a-z_.-]*$/.test(keyword) ? quoteValue(keyword) : "(hidden)";
}

/**
 * Works like Python's `str.format`, except that braces around anything other than a name are literal. The values come
 * from labels. Unless their author is trusted, they must not add quotes, variables or log-format expressions.
 */
export function expandPlaceholders(text: string, values: Placeholders, areTrusted: boolean): string {
  return text.replace(/\{\{|\}\}|\{([a-z]\w*)\}/g, (found, key: string | undefined) => {
    if (key === undefined) return found.charAt(0);
    const value = Object.hasOwn(values, key) ? values[key] : undefined;
    if (value === undefined)
      throw new BadValue(`uses the undefined placeholder ${quoteValue(found)}`, "replace the placeholder with a value");
    // The label parser has restricted a password hash to harmless characters and `$`.
    if (!areTrusted && key !== "passwd" && /['"#$]|\\(?!\d)|%(?![0-9A-F]{2})/.test(String(value)))
      throw new BadValue(`cannot use the value of ${found}`, "remove the characters ' \" # $ \\ % from that label");
    return String(value);
  });
}
