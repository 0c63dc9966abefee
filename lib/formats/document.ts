import { NetError, tryOr } from "../error.ts";
import { DocumentError, decodeText, formatTextPosition, positionAt, type TextPosition } from "./encoding.ts";
import { findExcessiveNesting, NESTING_PROBLEM } from "./limits.ts";
import type { YamlText } from "./yaml-text.ts";

const loadJson = () => require("./json-text.ts") as typeof import("./json-text.ts");
const loadYaml = () => require("./yaml-text.ts") as typeof import("./yaml-text.ts");

const QUOTE = 0x22;
const COLON = 0x3a;
const BACKSLASH = 0x5c;

export type Syntax = "json" | "yaml";

/** A parsed configuration or definition file. */
export interface Document {
  readonly value: unknown;
  /** Returns the position of a key such as `nodes[3].address`, or of its nearest existing ancestor. */
  positionOf(key: string): TextPosition;
}

/**
 * Returns a warning, with file and position, for each duplicate key in a JSON file. The last value wins, so that a
 * careless edit does not invalidate a file that is in use. In YAML, duplicate keys are a parse error.
 */
export function findDuplicateKeys(content: Uint8Array | string, path: string): string[] {
  if (syntaxForPath(path) === "yaml") return [];
  const text = typeof content === "string" ? content : decodeText(content);
  const json = tryJson(text);
  if (json === undefined || !hasDuplicateKey(text, json.value)) return [];
  return loadJson()
    .findDuplicateKeyOffsets(text)
    .map(({ name, offset, first }) => {
      const [duplicate, original] = [positionAt(text, offset), positionAt(text, first)];
      return `${path}, ${formatTextPosition(duplicate)}: ${JSON.stringify(name)} is already defined on line ${original.line}; the last value is used`;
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
 * Those parsers are loaded only for YAML and for error reporting.
 */
export function readDocument(content: Uint8Array | string, syntax: Syntax): Document {
  const text = typeof content === "string" ? content : decodeText(content);
  rejectCodeFence(text);
  // The first character identifies most YAML, which avoids the cost of a failed JSON.parse.
  const json = syntax === "json" || /^\s*[[{]/.test(text) ? tryJson(text) : undefined;
  if (syntax === "json") {
    if (json === undefined) throw wrongFormatError(text) ?? loadJson().jsonSyntaxError(text);
    return { value: json.value, positionOf: (key) => positionAt(text, loadJson().jsonOffset(text, splitKeyPath(key))) };
  }
  if (json !== undefined && !hasDuplicateKey(text, json.value)) {
    let parsedYaml: YamlText | undefined;
    const keyPosition = (key: string): TextPosition => {
      parsedYaml ??= loadYaml().parseYamlText(text);
      return parsedYaml.positionOf(splitKeyPath(key));
    };
    return { value: json.value, positionOf: keyPosition };
  }
  const { value, positionOf: keyPosition } = readYaml(text, loadYaml().parseYamlText);
  return { value, positionOf: (key) => keyPosition(splitKeyPath(key)) };
}

export type StreamDocument = YamlText;

/**
 * Parses JSON, or YAML with any number of documents. All scalars except null are strings. Throws a {@link
 * DocumentError} with the position and cause.
 */
export function readDocuments(content: Uint8Array | string): StreamDocument[] {
  const text = typeof content === "string" ? content : decodeText(content);
  rejectCodeFence(text);
  return readYaml(text, loadYaml().parseYamlStream);
}

function rejectCodeFence(text: string): void {
  const codeFence = /^\s*```/.exec(text);
  if (codeFence === null) return;
  const reason = "unexpected Markdown code fence: remove this line and the closing fence";
  throw new DocumentError(reason, positionAt(text, codeFence[0].length - 3));
}

/** Returns the value in the file at `path`. Throws a NetError `invalid` with the line and cause of a syntax error. */
export function parseFileContent(content: Uint8Array | string, path: string, syntax = syntaxForPath(path)): unknown {
  try {
    return readDocument(content, syntax).value;
  } catch (cause) {
    if (!(cause instanceof DocumentError)) throw cause;
    throw new NetError("invalid", { tried: `read ${path}`, reason: cause.message, cause });
  }
}

/**
 * Parses YAML, but reports JSON errors if the text starts like JSON. In that case JavaScript comments are also
 * rejected, because YAML would read them as strings.
 */
function readYaml<T>(text: string, parse: (text: string) => T): T {
  const looksLikeJson = /^\s*(?:[[{]\s*["/{]|\/[/*])/.test(text) && tryJson(text) === undefined;
  const withoutStrings = looksLikeJson ? text.replace(/"(?:[^"\\]|\\.)*"/g, '""') : "";
  if (/(?:^|[\s,[{])\/[/*]/.test(withoutStrings)) throw loadJson().jsonSyntaxError(text);
  try {
    return parse(text);
  } catch (error) {
    // The parser overflows the stack before its result can be checked.
    if (error instanceof RangeError) throw new DocumentError(NESTING_PROBLEM, positionAt(text, 0));
    throw looksLikeJson ? loadJson().jsonSyntaxError(text) : error;
  }
}

/** Returns undefined for a syntax error. Throws a {@link DocumentError} if the values are nested too deeply. */
function tryJson(text: string): { readonly value: unknown } | undefined {
  const offset = findExcessiveNesting(text);
  if (offset !== undefined) throw new DocumentError(NESTING_PROBLEM, positionAt(text, offset));
  return tryOr(() => ({ value: JSON.parse(text) }), undefined);
}

function splitKeyPath(key: string): string[] {
  return key.match(/[^.[\]]+/g) ?? [];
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
  const lines = text.split("\n").map((line) => line.trim());
  const index = lines.findIndex((line) => line !== "" && !line.startsWith("#"));
  const first = lines[index] ?? "";
  const reason = OTHER_FORMATS.find(([pattern]) => pattern.test(first))?.[1];
  return reason === undefined ? undefined : new DocumentError(reason, { line: Math.max(0, index) + 1, column: 1 });
}
