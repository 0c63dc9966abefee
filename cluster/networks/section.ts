import { type Family, type Ip, networkPrefix, type Prefix, tryParseIp, tryParsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { type Document, readDocument, syntaxForPath } from "../../lib/formats/document.ts";
import { DocumentError, formatTextPosition } from "../../lib/formats/encoding.ts";
import { isObject } from "../../lib/formats/object.ts";

const MAX_PROBLEMS_SHOWN = 20;

/** A validation error in a configuration file. */
export interface Problem {
  /** Path of the invalid key, such as `nodes[3].address`. Absent if the error concerns the whole file. */
  readonly key?: string;
  readonly message: string;
}

/**
 * Validates one object in a configuration file. Getters return undefined for an absent or invalid key. Errors are
 * collected in a shared list as `<path>: <reason>`, so that they can be reported together.
 */
export class Section {
  /** The object's path, such as `nodes[3]`. Empty for the root. */
  readonly where: string;
  readonly #values: Readonly<Record<string, unknown>>;
  readonly #problems: Problem[];

  constructor(where: string, values: Readonly<Record<string, unknown>>, problems: Problem[]) {
    this.where = where;
    this.#values = values;
    this.#problems = problems;
  }

  /** Full name of a key: `nodes[3].address`. */
  path(key: string): string {
    return this.where === "" ? key : `${this.where}.${key}`;
  }

  problem(key: string, reason: string): undefined {
    this.#problems.push({ key: this.path(key), message: `${this.path(key)}: ${reason}` });
    return undefined;
  }

  has(key: string): boolean {
    return this.#values[key] !== undefined;
  }

  keys(): string[] {
    return Object.keys(this.#values);
  }

  /** Rejects any key that is not in `keys`, so that typos are not silently ignored. */
  allow(keys: readonly string[]): void {
    for (const key of this.keys()) {
      if (!keys.includes(key)) this.problem(key, `is unknown; valid keys are ${keys.join(", ")}`);
    }
  }

  required(key: string): void {
    if (!this.has(key)) this.problem(key, "is required");
  }

  text(key: string): string | undefined {
    const value = this.#values[key];
    if (value === undefined) return undefined;
    // Surrounding whitespace is never meaningful here, but is common in pasted values.
    if (typeof value === "string") return value.trim();
    return this.problem(key, `must be text, not ${shown(value)}`);
  }

  flag(key: string): boolean | undefined {
    const value = this.#values[key];
    if (value === undefined || typeof value === "boolean") return value;
    return this.problem(key, `must be true or false, not ${shown(value)}`);
  }

  integer(key: string, min: number, max: number): number | undefined {
    const value = this.#values[key];
    if (value === undefined) return undefined;
    const number = typeof value === "string" && /^\d{1,9}$/.test(value) ? Number(value) : value;
    if (typeof number === "number" && Number.isInteger(number) && number >= min && number <= max) return number;
    return this.problem(key, `must be a whole number from ${min} to ${max}, not ${shown(value)}`);
  }

  ip(key: string, family: Family): Ip | undefined {
    const text = this.text(key);
    if (text === undefined) return undefined;
    const ip = tryParseIp(text);
    return ip?.family === family ? ip : this.problem(key, `must be an IPv${family} address, not ${shown(text)}`);
  }

  ips(key: string, family: Family, max: number): Ip[] | undefined {
    const value = this.#values[key];
    if (value === undefined) return undefined;
    if (!Array.isArray(value)) return this.problem(key, `must be a list, not ${shown(value)}`);
    if (value.length > max) return this.problem(key, `has ${value.length} entries, at most ${max} are allowed`);
    return value.flatMap((element, index) => {
      const ip = typeof element === "string" ? tryParseIp(element.trim()) : undefined;
      if (ip?.family === family) return ip;
      return this.problem(`${key}[${index}]`, `must be an IPv${family} address, not ${shown(element)}`) ?? [];
    });
  }

  /** Reads a prefix and clears its host bits, as DC/OS does. */
  network(key: string, family: Family): Prefix | undefined {
    const text = this.text(key);
    if (text === undefined) return undefined;
    const prefix = tryParsePrefix(text);
    if (prefix?.ip.family === family) return networkPrefix(prefix);
    return this.problem(key, `must be an IPv${family} network such as ${EXAMPLE[family]}, not ${shown(text)}`);
  }

  section(key: string): Section | undefined {
    const value = this.#values[key];
    if (value === undefined) return undefined;
    if (isObject(value)) return new Section(this.path(key), value, this.#problems);
    return this.problem(key, `must be an object, not ${shown(value)}`);
  }

  /** Reads a bounded list of objects. Reports and skips elements of other types. */
  sections(key: string, max: number): Section[] | undefined {
    const value = this.#values[key];
    if (value === undefined) return undefined;
    if (!Array.isArray(value)) return this.problem(key, `must be a list, not ${shown(value)}`);
    if (value.length > max) return this.problem(key, `has ${value.length} entries, at most ${max} are allowed`);
    const list: Section[] = [];
    for (const [index, element] of value.entries()) {
      const path = `${key}[${index}]`;
      if (isObject(element)) list.push(new Section(this.path(path), element, this.#problems));
      else this.problem(path, `must be an object, not ${shown(element)}`);
    }
    return list;
  }
}

const EXAMPLE = { 4: "10.240.0.0/12", 6: "fd01:b::/64" } as const;

/** A configuration file whose content is one object. */
export interface ObjectFile {
  readonly values: Readonly<Record<string, unknown>>;
  readonly document: Document;
}

/**
 * Parses JSON or YAML, depending on the extension of `source`. Throws a NetError `invalid` with the error's position.
 */
export function readObject(content: Uint8Array | string, source: string): ObjectFile {
  try {
    const document = readDocument(content, syntaxForPath(source));
    const { value } = document;
    if (isObject(value)) return { values: value, document };
    throw new DocumentError(`must be a JSON object, not ${shown(value)}`, document.positionOf(""));
  } catch (error) {
    if (!(error instanceof DocumentError)) throw error;
    const remedy = "correct the file; the current configuration remains in effect";
    throw new NetError("invalid", { tried: `use ${source}`, reason: error.message, remedy });
  }
}

/** Builds a NetError `invalid` that lists each distinct problem, with its position if `file` is given. */
export function invalidConfigError(source: string, problems: readonly Problem[], file?: ObjectFile): NetError {
  const distinct = [...new Map(problems.map((problem) => [problem.message, problem])).values()];
  const shown = distinct
    .slice(0, MAX_PROBLEMS_SHOWN)
    .map((problem) => `${formatPosition(problem, file)}${problem.message}`);
  const more = distinct.length - shown.length;
  return new NetError("invalid", {
    tried: `use ${source}`,
    reason: `${shown.join("; ")}${more > 0 ? `; and ${more} more problems` : ""}`,
    remedy: "correct the listed keys; the current configuration remains in effect",
  });
}

function formatPosition({ key }: Problem, file: ObjectFile | undefined): string {
  if (key === undefined) return "";
  const [top = ""] = key.split(/[.[]/);
  return file !== undefined && Object.hasOwn(file.values, top)
    ? `${formatTextPosition(file.document.positionOf(key))}, `
    : "";
}

function shown(value: unknown): string {
  const text = JSON.stringify(value);
  return text.length > 60 ? `${text.slice(0, 57)}...` : text;
}
