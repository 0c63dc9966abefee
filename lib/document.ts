import { decodeText, Mistake, type Place, placeAt, placeText } from "./encoding.ts";
import { NetError } from "./error.ts";
import type { YamlText } from "./yaml-text.ts";

const loadJson = () => require("./json-text.ts") as typeof import("./json-text.ts");
const loadYaml = () => require("./yaml-text.ts") as typeof import("./yaml-text.ts");

export type Syntax = "json" | "yaml";

/** What a file of settings or definitions says. */
export interface Document {
  readonly value: unknown;
  /** Where in the file `nodes[3].address` stands, or the deepest part of it that is there. */
  placeOf(key: string): Place;
}

/** What JSON gives several times in one object, each in a sentence that begins with the file and its place. The last
 *  one counts: a file that was in use when a mistake was made in it goes on being so. YAML is refused for that. */
export function repeatedKeys(content: Uint8Array | string, path: string): string[] {
  if (syntaxOf(path) === "yaml") return [];
  const text = typeof content === "string" ? content : decodeText(content);
  const json = tryJson(text);
  if (json === undefined || !hasKeyTwice(text, json.value)) return [];
  return loadJson()
    .repeatedOffsets(text)
    .map(({ name, offset, first }) => {
      const [again, before] = [placeAt(text, offset), placeAt(text, first)];
      return `${path}, ${placeText(again)}: ${JSON.stringify(name)} is given in line ${before.line}, too; this one counts`;
    });
}

/** By the ending of a file's name, in whatever letters. */
export function syntaxOf(path: string): Syntax {
  return /\.ya?ml$/i.test(path) ? "yaml" : "json";
}

/** Reads the content of a file that a person, or their tools, wrote. A `yaml` document may be JSON, which YAML 1.2
 *  contains. Throws a {@link Mistake} that names the place and the cause.
 *
 *  JSON.parse has the first try, because it takes a tenth of the time and a quarter of the memory of parsers that know
 *  places; they are loaded for YAML, and when something is wrong. */
export function readDocument(content: Uint8Array | string, syntax: Syntax): Document {
  const text = typeof content === "string" ? content : decodeText(content);
  const frame = /^\s*```/.exec(text);
  if (frame !== null) {
    const said = "this line is of a page that the text was copied from: remove it, and the one at the end";
    throw new Mistake(said, placeAt(text, frame[0].length - 3));
  }
  // Most YAML is told apart by its first character, without the price of an error.
  const json = syntax === "json" || /^\s*[[{]/.test(text) ? tryJson(text) : undefined;
  if (syntax === "json") {
    if (json === undefined) throw otherKind(text) ?? loadJson().jsonMistake(text);
    return { value: json.value, placeOf: (key) => placeAt(text, loadJson().jsonOffset(text, namesOf(key))) };
  }
  if (json !== undefined && !hasKeyTwice(text, json.value)) {
    let places: YamlText | undefined;
    const placeOf = (key: string): Place => {
      places ??= loadYaml().yamlText(text);
      return places.placeOf(namesOf(key));
    };
    return { value: json.value, placeOf };
  }
  const { value, placeOf } = yamlOf(text);
  return { value, placeOf: (key) => placeOf(namesOf(key)) };
}

/** Returns the value in the file at `path`. Throws a NetError `invalid` with the line and cause of a syntax error. */
export function parseFileContent(content: Uint8Array | string, path: string, syntax = syntaxOf(path)): unknown {
  try {
    return readDocument(content, syntax).value;
  } catch (cause) {
    if (!(cause instanceof Mistake)) throw cause;
    throw new NetError("invalid", { tried: `read ${path}`, said: cause.message, cause });
  }
}

/** What begins as JSON was meant as JSON: its mistakes are said in these words. YAML would take a comment of JavaScript
 *  for text. */
function yamlOf(text: string): YamlText {
  const isMeantAsJson = /^\s*[[{]\s*["/{]/.test(text) && tryJson(text) === undefined;
  const withoutTexts = isMeantAsJson ? text.replace(/"(?:[^"\\]|\\.)*"/g, '""') : "";
  if (/[\s,[{]\/[/*]/.test(withoutTexts)) throw loadJson().jsonMistake(text);
  try {
    return loadYaml().yamlText(text);
  } catch (error) {
    throw isMeantAsJson ? loadJson().jsonMistake(text) : error;
  }
}

function tryJson(text: string): { readonly value: unknown } | undefined {
  try {
    return { value: JSON.parse(text) };
  } catch {
    return undefined;
  }
}

function namesOf(key: string): string[] {
  return key.match(/[^.[\]]+/g) ?? [];
}

/** JSON.parse takes the last of several values for a key without a word: then the text has more keys than its content.
 *  In JSON a text is followed by a colon only where it is a key. */
function hasKeyTwice(text: string, content: unknown): boolean {
  let keys = 0;
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"\s*:?/g)) if (token.endsWith(":")) keys += 1;
  const values = [content];
  for (let value = values.pop(); value !== undefined; value = values.pop()) {
    if (typeof value !== "object" || value === null) continue;
    const inside: unknown[] = Object.values(value);
    if (!Array.isArray(value)) keys -= inside.length;
    for (const each of inside) if (typeof each === "object" && each !== null) values.push(each);
  }
  return keys !== 0;
}

/** Files that are no JSON at all, by the first line that isn't a comment in YAML and in files of settings. */
const KINDS: readonly (readonly [first: RegExp, said: string])[] = [
  [/^$/, "the file is empty: write {} into it, or remove it"],
  [/^</, "this is HTML or XML, not JSON: see whether it is the right file"],
  [/^\[[\w. -]*[A-Za-z][\w. -]*\]$/, "this is an INI or TOML file, not JSON: write it as JSON"],
  [/^(?:export\s+)?[\w.-]+\s*=/, "this has lines KEY=VALUE, not JSON: write it as JSON"],
  [/^(?:---|%YAML|-\s|[\w.-]+:(?:\s|$))/, "this is YAML, not JSON: give the file a name that ends in .yaml"],
];

function otherKind(text: string): Mistake | undefined {
  const lines = text.split("\n").map((line) => line.trim());
  const index = lines.findIndex((line) => line !== "" && !line.startsWith("#"));
  const first = lines[index] ?? "";
  const said = KINDS.find(([pattern]) => pattern.test(first))?.[1];
  return said === undefined ? undefined : new Mistake(said, { line: Math.max(0, index) + 1, column: 1 });
}
