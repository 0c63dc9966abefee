import { KernelRefusal } from "./refusal.ts";

/** An nft command, parsed only as far as the fake kernel needs. */
export interface NftCommand {
  readonly verb: string;
  readonly object: string;
  readonly family: string;
  readonly table: string;
  /** Chain, set or map name. Empty for table commands. */
  readonly name: string;
  /** The text between a definition's braces. */
  readonly block: string;
  /** The text after the name: a rule or `handle N`. */
  readonly rest: string;
}

/** A set element in text form. */
export interface WrittenElement {
  readonly key: readonly string[];
  readonly data: readonly string[];
  readonly comment: string | undefined;
}

const FAMILIES = new Set(["ip", "ip6", "inet", "arp", "bridge", "netdev"]);
/** Omits `destroy` (added in nft 1.0.7), which is a syntax error on Debian 12. */
const VERBS: Readonly<Record<string, readonly string[]>> = {
  add: ["table", "chain", "rule", "set", "map", "element"],
  create: ["table", "chain", "set", "map", "element"],
  insert: ["rule"],
  delete: ["table", "chain", "rule", "set", "map", "element"],
  flush: ["table", "chain", "set", "map"],
};
/** Valid nft object types that this interpreter does not implement. */
const UNKNOWN = new Set(["ruleset", "counter", "quota", "limit", "flowtable", "ct", "synproxy", "secmark"]);

/** Parses commands separated by newlines or semicolons outside braces and quotes. */
export function parseNft(input: string): NftCommand[] {
  return split(input, ";\n")
    .filter((text) => text !== "" && !text.startsWith("#"))
    .map(parseCommand);
}

function parseCommand(text: string): NftCommand {
  const words = text.split(/\s+/, 6);
  const [verb = "", object = "", third = ""] = words;
  if (VERBS[verb] !== undefined && UNKNOWN.has(object))
    throw new Error(`the fake kernel does not support ${verb} ${object}`);
  if (VERBS[verb]?.includes(object) !== true) throw syntaxError(text);
  const named = FAMILIES.has(third);
  const family = named ? third : "ip";
  const skip = named ? 3 : 2;
  const count = object === "table" ? skip + 1 : skip + 2;
  const { head, tail } = cut(text, count);
  const table = head[skip];
  const name = head[skip + 1] ?? "";
  if (table === undefined || (object !== "table" && name === "")) throw syntaxError(text);
  const definition = object === "rule" ? undefined : /^\{([\s\S]*)\}$/.exec(tail)?.[1];
  if (object !== "rule" && tail !== "" && definition === undefined) throw syntaxError(text);
  if ((object === "element" && definition === undefined) || (object === "rule" && tail === "")) throw syntaxError(text);
  return { verb, object, family, table, name, block: (definition ?? "").trim(), rest: tail };
}

/** Splits off the first `count` words. A brace ends a word. */
function cut(text: string, count: number): { readonly head: readonly string[]; readonly tail: string } {
  const head: string[] = [];
  let tail = text;
  while (head.length < count) {
    const word = /^\s*([^\s{}]+)/.exec(tail);
    if (word === null) break;
    head.push(word[1] ?? "");
    tail = tail.slice(word[0].length);
  }
  return { head, tail: tail.trim() };
}

/** Separates a set's definition from its initial elements, and normalizes whitespace for comparison. */
export function setDefinition(block: string): { readonly definition: string; readonly elements: string } {
  const parts = split(block, ";\n").filter((part) => part !== "");
  const initial = parts.find((part) => part.startsWith("elements"));
  const definition = parts.filter((part) => part !== initial).map((part) => part.replace(/\s+/g, " "));
  return {
    definition: definition.join("; "),
    elements: /^elements\s*=\s*\{([\s\S]*)\}$/.exec(initial ?? "")?.[1]?.trim() ?? "",
  };
}

/** The elements between the braces: `key [comment "…"] [: data]`, separated by commas. */
export function parseElements(block: string): WrittenElement[] {
  return split(block, ",")
    .filter((text) => text !== "")
    .map(parseElement);
}

function parseElement(text: string): WrittenElement {
  const parts = /^(.*?)(?:\s+comment\s+"([^"]*)")?(?:\s+:\s+(.*)|:\s+(.*))?$/s.exec(text);
  const [, key = "", comment, spaced, tight] = parts ?? [];
  return { key: fields(key), data: fields(spaced ?? tight ?? ""), comment };
}

function fields(text: string): string[] {
  if (text.trim() === "") return [];
  return text.split(/\s+\.\s+/).map((field) =>
    field
      .trim()
      .replace(/\s+/g, " ")
      .replace(/^"(.*)"$/, "$1"),
  );
}

/** Splits at separators outside braces and quotes, and trims each part. */
function split(text: string, separators: string): string[] {
  const pieces: string[] = [];
  let start = 0;
  let depth = 0;
  let quoted = false;
  for (let index = 0; index < text.length; index++) {
    const character = text.charAt(index);
    if (character === '"') quoted = !quoted;
    if (quoted) continue;
    if (character === "{") depth++;
    if (character === "}") depth--;
    if (depth > 0 || !separators.includes(character)) continue;
    pieces.push(text.slice(start, index).trim());
    start = index + 1;
  }
  if (depth !== 0 || quoted) throw syntaxError(text);
  pieces.push(text.slice(start).trim());
  return pieces;
}

/** nft reports syntax errors before it sends anything to the kernel. */
function syntaxError(text: string): KernelRefusal {
  return new KernelRefusal("EINVAL", `Error: syntax error in ${JSON.stringify(text.slice(0, 100))}`);
}
