import { NetError, tryOr } from "../error.ts";
import { DocumentError, decodeText, formatTextPosition, positionAt, type TextPosition } from "./encoding.ts";
import { DOCUMENT_LIMITS, DUPLICATE_KEY, findJsonExcess, type Limits, MAX_NESTING } from "./limits.ts";
import type { YamlText } from "./yaml-text.ts";

const loadJson = () => require("./json-text.ts") as typeof import("./json-text.ts");
const loadYaml = () => require("./yaml-text.ts") as typeof import("./yaml-text.ts");

const QUOTE = 0x22;
const COLON = 0x3a;
const BACKSLASH = 0x5c;
const MAX_DUPLICATES_SHOWN = 20;
const MAX_KEY_SHOWN = 60;
/** Enough of a line to recognize its format. */
const LINE_SAMPLE_LENGTH = 200;

export type Syntax = "json" | "yaml";

/** A parsed configuration or definition file. */
export interface Document {
  readonly value: unknown;
  /** Returns the position of a key such as `nodes[3].address`, or of its nearest existing ancestor. */
  positionOf(key: string): TextPosition;
}

/**
 * Returns a warning, with file and position, for the first duplicate keys in a JSON file. The last value wins, so that
 * a careless edit does not invalidate a file that is in use. In YAML, duplicate keys are a parse error.
 */
export function findDuplicateKeys(content: Uint8Array | string, path: string): string[] {
  if (syntaxForPath(path) === "yaml") return [];
  const text = typeof content === "string" ? content : decodeText(content);
  const json = tryJson(text);
  if (json === undefined || !hasDuplicateKey(text, json.value)) return [];
  const duplicates = loadJson().findDuplicateKeyOffsets(text, MAX_DUPLICATES_SHOWN + 1);
  return duplicates.map(({ name, offset, first }, index) => {
    const place = `${path}, ${formatTextPosition(positionAt(text, offset))}`;
    if (index === MAX_DUPLICATES_SHOWN) return `${place}: further duplicate keys are not listed`;
    const key = JSON.stringify(name.slice(0, MAX_KEY_SHOWN));
    return `${place}: ${key} is already defined on line ${positionAt(text, first).line}; the last value is used`;
  });
}

/** Detects the syntax from the file extension, ignoring case. */
export function syntaxForPath(path: string): Syntax {
  return /\.ya?ml$/i.test(path) ? "yaml" : "json";
}

/**
 * Parses a user-supplied file. A `yaml` document may contain JSON, which is a subset of YAML 1.2. Throws a
 * {@link DocumentError} with the position and cause.
 *
 * JSON.parse runs first because it needs a tenth of the time and a quarter of the memory of the position-aware parsers.
 * Those parsers are loaded only for YAML and for error reporting. `limits` applies to JSON.
 */
export function readDocument(content: Uint8Array | string, syntax: Syntax, limits = DOCUMENT_LIMITS): Document {
  const text = typeof content === "string" ? content : decodeText(content);
  rejectCodeFence(text);
  // The first character identifies most YAML, which avoids the cost of a failed JSON.parse.
  const json = syntax === "json" || /^\s*[[{]/.test(text) ? tryJson(text, limits) : undefined;
  if (json === undefined) {
    if (syntax === "json") throw wrongFormatError(text) ?? loadJson().jsonSyntaxError(text);
    const { value, positionOf } = readYaml(text, loadYaml().parseYamlText, startsLikeJson(text));
    return { value, positionOf: (key) => positionOf(splitKeyPath(key)) };
  }
  if (syntax === "yaml" && hasDuplicateKey(text, json.value)) {
    const [duplicate] = loadJson().findDuplicateKeyOffsets(text, 1);
    throw new DocumentError(DUPLICATE_KEY, positionAt(text, duplicate?.offset ?? 0));
  }
  let locate: ((path: readonly string[]) => TextPosition) | undefined;
  const positionOf = (key: string): TextPosition => {
    locate ??= loadJson().createJsonLocator(text);
    return locate(splitKeyPath(key));
  };
  return { value: json.value, positionOf };
}

export type StreamDocument = YamlText;

/**
 * Parses JSON, or YAML with any number of documents. All scalars except null are strings. Throws a {@link
 * DocumentError} with the position and cause.
 */
export function readDocuments(content: Uint8Array | string): StreamDocument[] {
  const text = typeof content === "string" ? content : decodeText(content);
  rejectCodeFence(text);
  return readYaml(text, loadYaml().parseYamlStream, startsLikeJson(text) && tryJson(text) === undefined);
}

function rejectCodeFence(text: string): void {
  const codeFence = /^\s*```/.exec(text);
  if (codeFence === null) return;
  const reason = "unexpected Markdown code fence: remove this line and the closing fence";
  throw new DocumentError(reason, positionAt(text, codeFence[0].length - 3));
}

/** Returns the value in the file at `path`. Throws a NetError `invalid` with the line and cause of a syntax error. */
export function parseFileContent(
  content: Uint8Array | string,
  path: string,
  syntax = syntaxForPath(path),
  limits = DOCUMENT_LIMITS,
): unknown {
  try {
    return readDocument(content, syntax, limits).value;
  } catch (cause) {
    if (!(cause instanceof DocumentError)) throw cause;
    throw new NetError("invalid", { tried: `read ${path}`, reason: cause.message, cause });
  }
}

function startsLikeJson(text: string): boolean {
  return /^\s*(?:[[{]\s*["/{]|\/[/*])/.test(text);
}

/**
 * Parses YAML, but reports JSON errors if the text starts like JSON and is not valid JSON. In that case JavaScript
 * comments are also rejected, because YAML would read them as strings.
 */
function readYaml<T>(text: string, parse: (text: string) => T, isBrokenJson: boolean): T {
  if (!isBrokenJson) return parse(text);
  const truncation = loadJson().jsonTruncationError(text);
  if (truncation !== undefined) throw truncation;
  // The closing quote is optional, so that an unterminated string is not searched again from each quote in it.
  const withoutStrings = text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"?/g, '""');
  if (/(?:^|[\s,[{])\/[/*]/.test(withoutStrings)) throw loadJson().jsonSyntaxError(text);
  try {
    return parse(text);
  } catch {
    throw loadJson().jsonSyntaxError(text);
  }
}

/** Returns undefined for a syntax error. Throws a {@link DocumentError} if the text exceeds a limit. */
function tryJson(text: string, limits?: Limits): { readonly value: unknown } | undefined {
  const excess = findJsonExcess(text, limits);
  if (excess !== undefined) throw new DocumentError(excess.reason, positionAt(text, excess.offset));
  return tryOr(() => ({ value: JSON.parse(text) }), undefined);
}

function splitKeyPath(key: string): string[] {
  return key
    .matchAll(/[^.[\]]+/g)
    .take(MAX_NESTING)
    .map(([name]) => name)
    .toArray();
}

/**
 * Detects duplicate keys, which JSON.parse silently drops, by comparing the number of keys in the text and in the
 * parsed value. In JSON, a colon outside a string always follows a key.
 */
function hasDuplicateKey(text: string, content: unknown): boolean {
  let keys = 0;
  let isInString = false;
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code === BACKSLASH) index++;
    else if (code === QUOTE) isInString = !isInString;
    else if (code === COLON && !isInString) keys++;
  }
  return keys !== countKeys(content);
}

function countKeys(content: unknown): number {
  let keys = 0;
  const values = [content];
  for (let value = values.pop(); value !== undefined; value = values.pop()) {
    if (typeof value !== "object" || value === null) continue;
    const children: unknown[] = Object.values(value);
    if (!Array.isArray(value)) keys += children.length;
    for (const each of children) if (typeof each === "object" && each !== null) values.push(each);
  }
  return keys;
}

/** Recognizes other file formats by their first line that is neither blank nor a `#` comment. */
const OTHER_FORMATS: readonly (readonly [first: RegExp, reason: string])[] = [
  [/^$/, "the file is empty: write {} to the file or remove it"],
  [/^</, "the file is HTML or XML, not JSON: check that you specified the right file"],
  [/^\[[\w. -]*[A-Za-z][\w. -]*\]$/, "the file is INI or TOML, not JSON: convert it to JSON"],
  [/^(?:export\s+)?[\w.-]+\s*=/, "the file contains KEY=VALUE lines, not JSON: convert it to JSON"],
  [/^(?:---|%YAML|-\s|[\w.-]+:(?:\s|$))/, "the file is YAML, not JSON: change its extension to .yaml"],
];

function wrongFormatError(text: string): DocumentError | undefined {
  const start = text.search(/^[ \t]*[^ \t\r\n#]/m);
  const [first = ""] = start < 0 ? [] : text.slice(start).trimStart().slice(0, LINE_SAMPLE_LENGTH).split("\n");
  const reason = OTHER_FORMATS.find(([pattern]) => pattern.test(first.trimEnd()))?.[1];
  return reason === undefined ? undefined : new DocumentError(reason, positionAt(text, start));
}
