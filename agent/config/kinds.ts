import { isNetwork, type Prefix, tryParsePrefix } from "../../lib/address.ts";
import { NO, normalizeNumber, normalizeWord, YES } from "../../lib/formats/scalars.ts";
import { tryParseDuration } from "../../lib/text/duration.ts";
import { splitWords } from "../../lib/text/words.ts";

export type SettingValue = string | number;

/** The definition of one setting. */
export interface Setting<T extends SettingValue = SettingValue> extends SettingTraits {
  /** A human-readable description of the valid values. */
  readonly type: string;
  /** The article that precedes `type` in a sentence. */
  readonly article?: "a" | "an";
  /** A unit such as `ms`, or undefined for text. */
  readonly unit: string | undefined;
  readonly fallback: T;
  /** The values of an enumeration, without synonyms. */
  readonly choices?: readonly T[];
  /** Parses a JSON value or an environment variable. Returns undefined if the value is invalid. */
  readonly accept: (value: unknown) => T | undefined;
}

interface SettingTraits {
  /** One to three sentences for `config explain`, the man page and docs/reference/settings.md. */
  readonly doc: string;
  /** A feature must read a live setting at the time of use, or apply it in `reload`. Other changes need a restart. */
  readonly reload?: "live";
  /** Returns the aspect of a live setting that only a restart can change. */
  fixedPart?(config: object): string | boolean;
  /** Makes the setting live and cluster-wide. A node's own value overrides only a `cluster-default`. */
  readonly scope?: "cluster" | "cluster-default";
  /** Set if `config set` must not change the cluster's value. */
  readonly managed?: { readonly by: string; readonly remedy: string };
  /** Makes `config set` require `--force`. Completes the sentence "changing KEY ...". */
  readonly hazard?: string;
  /** Recognizes the setting's file by any of its top-level keys, if a user passes it as the configuration file. */
  readonly file?: { readonly keys: readonly string[]; readonly what: string; readonly remedy?: string };
  /** The values that the DC/OS mode supports. The first one replaces an unsupported default. */
  readonly inDcosMode?: { readonly values: readonly [SettingValue, ...SettingValue[]]; readonly reason: string };
}

/** The documentation of a setting, alone or with other traits. */
type About = string | SettingTraits;

export type SettingGroup = Readonly<Record<string, Setting>>;

function toTraits(about: About): SettingTraits {
  return typeof about === "string" ? { doc: about } : { ...about, ...(about.scope && { reload: "live" }) };
}

export const text = (fallback: string, about: About, max = 253): Setting<string> => ({
  type: `text of at most ${max} characters`,
  unit: undefined,
  fallback,
  ...toTraits(about),
  accept: (value) => (typeof value === "string" && value.length <= max ? value.trim() : undefined),
});

export const path = (fallback: string, about: About): Setting<string> => ({
  article: "an",
  type: "absolute path",
  unit: undefined,
  fallback,
  ...toTraits(about),
  accept: (value) => (typeof value === "string" && /^\/[^\0]{0,4000}$/.test(value) ? value : undefined),
});

/** An absolute path, or an empty string for none. */
export const optionalPath = (about: About): Setting<string> => {
  const pathSetting = path("", about);
  return {
    ...pathSetting,
    type: "absolute path, or empty",
    accept: (value) => (value === "" ? "" : pathSetting.accept(value)),
  };
};

/**
 * A case-insensitive enumeration. If a choice appears in {@link YES} or {@link NO}, its synonyms and the matching JSON
 * Boolean are accepted too. If a setting has "off" but no "on", as `l4lb` does, "yes" selects the default value.
 */
export const choice = <const T extends string>(words: readonly T[], fallback: T, about: About): Setting<T> => {
  const findChoice = (all: readonly string[]): T | undefined => words.find((word) => all.includes(word));
  const no = findChoice(NO);
  const yes = findChoice(YES) ?? (no === undefined || no === fallback ? undefined : fallback);
  const others = [...(yes === undefined ? [] : YES), ...(no === undefined ? [] : NO)];
  const synonyms = others.filter((word) => !words.some((known) => known === word));
  return {
    type: `one of ${words.join(", ")}${synonyms.length === 0 ? "" : ` (or ${synonyms.join(", ")})`}`,
    unit: undefined,
    fallback,
    choices: words,
    ...toTraits(about),
    accept(value) {
      if (typeof value !== "string" && typeof value !== "boolean") return undefined;
      const normalized = normalizeWord(String(value));
      const word = words.find((known) => known === normalized);
      if (word !== undefined) return word;
      if (YES.includes(normalized)) return yes;
      return NO.includes(normalized) ? no : undefined;
    },
  };
};

/** A list, given as a JSON array or as a string delimited by `separator`. */
export const list = (fallback: string, max: number, about: About, separator = ","): Setting<string> => {
  const textSetting = text(fallback, about, max);
  const isEntry = (entry: unknown): entry is string => typeof entry === "string" && entry.trim() !== "";
  return {
    ...textSetting,
    type: `${textSetting.type}, or a list`,
    accept: (value) => textSetting.accept(Array.isArray(value) && value.every(isEntry) ? value.join(separator) : value),
  };
};

export const integer = (fallback: number, unit: string, min: number, max: number, about: About): Setting<number> => ({
  article: "a",
  type: `whole number from ${min} to ${max}`,
  unit,
  fallback,
  ...toTraits(about),
  accept(value) {
    const number = typeof value === "string" ? parseNumber(value, unit) : value;
    return typeof number === "number" && Number.isInteger(number) && number >= min && number <= max
      ? number
      : undefined;
  },
});

function parseNumber(text: string, unit: string): number | undefined {
  const number = normalizeNumber(text);
  if (typeof number === "number") return number;
  return unit === "ms" ? tryParseDuration(text) : undefined;
}

const MAX_ENTRIES = 32;

/** A comma-separated list whose entries must match `pattern`. */
export function listOf(entries: string, pattern: RegExp, about: About): Setting<string> {
  const setting = list("", 1000, about);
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

/** Parses the `network_pool` setting. Returns undefined if an entry is not a subnet. */
export function parseNetworkPool(value: string): Prefix[] | undefined {
  const ranges = splitWords(value).map(tryParsePrefix);
  return ranges.every((range): range is Prefix => range !== undefined && isNetwork(range)) ? ranges : undefined;
}

export function subnetList(about: About): Setting<string> {
  const setting = list("", 1000, about);
  return {
    ...setting,
    article: "a",
    type: "list of subnets such as 10.64.0.0/12, or empty",
    accept(value) {
      const accepted = setting.accept(value);
      return accepted === undefined || parseNetworkPool(accepted) === undefined ? undefined : accepted;
    },
  };
}
