/** The definition of one setting. */
export interface Setting<T extends string | number = string | number> {
  /** A human-readable description of the valid values. */
  readonly type: string;
  /** The article that precedes `type` in a sentence. */
  readonly article?: "a" | "an";
  /** A unit such as `ms`, or undefined for text. */
  readonly unit: string | undefined;
  readonly fallback: T;
  readonly doc: string;
  /** Parses a JSON value or an environment variable. Returns undefined if the value is invalid. */
  readonly accept: (value: unknown) => T | undefined;
}

export const text = (fallback: string, doc: string, max = 253): Setting<string> => ({
  type: `text of at most ${max} characters`,
  unit: undefined,
  fallback,
  doc,
  accept: (value) => (typeof value === "string" && value.length <= max ? value.trim() : undefined),
});

export const path = (fallback: string, doc: string): Setting<string> => ({
  article: "an",
  type: "absolute path",
  unit: undefined,
  fallback,
  doc,
  accept: (value) => (typeof value === "string" && /^\/[^\0]{0,4000}$/.test(value) ? value : undefined),
});

/** An absolute path, or an empty string for none. */
export const optionalPath = (doc: string): Setting<string> => {
  const pathSetting = path("", doc);
  return {
    ...pathSetting,
    type: "absolute path, or empty",
    accept: (value) => (value === "" ? "" : pathSetting.accept(value)),
  };
};

/** Boolean synonyms, so that users need not remember which form a setting uses. */
const YES = ["yes", "on", "true"];
const NO = ["no", "off", "false"];

/**
 * A case-insensitive enumeration. If a choice appears in {@link YES} or {@link NO}, its synonyms and the matching JSON
 * Boolean are accepted too. If a setting has "off" but no "on", as `l4lb` does, "yes" selects the default value.
 */
export const choice = <const T extends string>(words: readonly T[], fallback: T, doc: string): Setting<T> => {
  const findChoice = (all: readonly string[]): T | undefined => words.find((word) => all.includes(word));
  const no = findChoice(NO);
  const yes = findChoice(YES) ?? (no === undefined || no === fallback ? undefined : fallback);
  const others = [...(yes === undefined ? [] : YES), ...(no === undefined ? [] : NO)];
  const synonyms = others.filter((word) => !words.some((known) => known === word));
  return {
    type: `one of ${words.join(", ")}${synonyms.length === 0 ? "" : ` (or ${synonyms.join(", ")})`}`,
    unit: undefined,
    fallback,
    doc,
    accept(value) {
      if (typeof value !== "string" && typeof value !== "boolean") return undefined;
      const normalized = String(value).trim().toLowerCase();
      const word = words.find((known) => known === normalized);
      if (word !== undefined) return word;
      if (YES.includes(normalized)) return yes;
      return NO.includes(normalized) ? no : undefined;
    },
  };
};

/** A list, given as a JSON array or as a string delimited by `separator`. */
export const list = (fallback: string, doc: string, max: number, separator = ","): Setting<string> => {
  const textSetting = text(fallback, doc, max);
  const isEntry = (entry: unknown): entry is string => typeof entry === "string" && entry.trim() !== "";
  return {
    ...textSetting,
    type: `${textSetting.type}, or a list`,
    accept: (value) => textSetting.accept(Array.isArray(value) && value.every(isEntry) ? value.join(separator) : value),
  };
};

export const integer = (fallback: number, unit: string, min: number, max: number, doc: string): Setting<number> => ({
  article: "a",
  type: `whole number from ${min} to ${max}`,
  unit,
  fallback,
  doc,
  accept(value) {
    const number = typeof value === "string" && /^\d{1,9}$/.test(value) ? Number(value) : value;
    return typeof number === "number" && Number.isInteger(number) && number >= min && number <= max
      ? number
      : undefined;
  },
});

const MAX_ENTRIES = 32;

/** A comma-separated list whose entries must match `pattern`. */
export function listOf(entries: string, pattern: RegExp, doc: string): Setting<string> {
  const setting = list("", doc, 1000);
  return {
    ...setting,
    article: "a",
    type: `list of up to ${MAX_ENTRIES} ${entries}`,
    accept(value) {
      const found = setting.accept(value);
      if (found === undefined || found === "") return found;
      const all = found.split(",").map((entry) => entry.trim());
      return all.length <= MAX_ENTRIES && all.every((entry) => pattern.test(entry)) ? all.join(",") : undefined;
    },
  };
}
