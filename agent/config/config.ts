import { hasInstallerKeys } from "../../lib/dcos/config.ts";
import { NetError } from "../../lib/error.ts";
import { findDuplicateKeys, readDocument, syntaxForPath } from "../../lib/formats/document.ts";
import { DocumentError, formatTextPosition } from "../../lib/formats/encoding.ts";
import { isObject } from "../../lib/formats/object.ts";
import { findDcosModeConflict } from "./dcos-mode.ts";
import type { Setting } from "./kinds.ts";
import { judgeRetired, type RetiredValue } from "./retired.ts";
import { isKey, type Key, listKeys, listRetired, type Schema, suggestKey } from "./schema.ts";

/** Used if `--config` is absent. The file is optional. */
export const DEFAULT_CONFIG_FILE = "/etc/dcos-net/config.json";
const ENVIRONMENT_PREFIX = "DCOS_NET_";
const DEFAULT_PREFIX = `${ENVIRONMENT_PREFIX}DEFAULT_`;

/** A validated value for every key. */
export type Config = { readonly [K in Key]: Schema[K]["fallback"] };
/** The source of each value: `default`, `cluster`, the file path, an environment variable or a flag. */
export type Origins = Readonly<Record<Key, string>>;

export interface ConfigSources {
  /** The content of the configuration file, or undefined if it does not exist. */
  readonly text: Uint8Array | string | undefined;
  /** The file path, for messages. */
  readonly file: string;
  readonly env: Readonly<Record<string, string | undefined>>;
}

/** The loaded settings and their validation results. Invalid values are replaced with defaults. */
export interface Settings {
  readonly schema: Schema;
  readonly config: Config;
  readonly origins: Origins;
  /** Error messages, each starting with its location. */
  readonly problems: readonly string[];
  /** Warnings, each starting with its location, about input that has no effect. */
  readonly warnings: readonly string[];
  readonly retired: readonly RetiredValue[];
}

/** Environment variable that overrides a key: `DCOS_NET_RUN_DIR` for `run_dir`. */
export function environmentVariable(key: string): string {
  return `${ENVIRONMENT_PREFIX}${key.toUpperCase()}`;
}

/**
 * Returns the environment variable with which a systemd unit can change a setting's default. A value in the
 * configuration file overrides that variable.
 */
function defaultEnvironmentVariable(key: string): string {
  return `${DEFAULT_PREFIX}${key.toUpperCase()}`;
}

/**
 * Returns the effective settings. Throws a NetError `invalid` that lists every invalid value and unknown key, with
 * spelling suggestions.
 */
export function readConfig(schema: Schema, sources: ConfigSources): Settings {
  return requireValid(inspectConfig(schema, sources));
}

/** Returns the settings if they are valid. Otherwise, throws like {@link readConfig}. */
export function requireValid(settings: Settings): Settings {
  const { problems } = settings;
  if (problems.length === 0) return settings;
  throw new NetError("invalid", { tried: "read the configuration", reason: problems.join("; "), remedy: REMEDY });
}

/** Returns the defaults with the overrides in `env`, without reading a configuration file. */
export function readConfigFromEnv(schema: Schema, env: ConfigSources["env"]): Config {
  return readConfig(schema, { text: undefined, file: DEFAULT_CONFIG_FILE, env }).config;
}

/** Merges the sources in increasing precedence: built-in defaults, unit defaults, the file and the environment. */
export function inspectConfig(schema: Schema, { text, file, env }: ConfigSources): Settings {
  const { given, positionOf, problems, warnings = [] } = openFile(schema, text, file);
  const unknown = Object.keys(given).filter((key) => !isKey(schema, key) && !listRetired(schema).has(key));
  for (const key of unknown.slice(0, MAX_UNKNOWN_SHOWN)) {
    const name = JSON.stringify(key.slice(0, MAX_KEY_SHOWN));
    problems.push(`${positionOf(key)}: unknown setting ${name}${suggestKey(schema, key)}`);
  }
  if (unknown.length > MAX_UNKNOWN_SHOWN)
    problems.push(`${file}: ${unknown.length - MAX_UNKNOWN_SHOWN} more settings are unknown`);
  const values: Partial<Record<Key, string | number>> = {};
  const origins: Partial<Record<Key, string>> = {};
  const isDcosMode = schema.migration_mode.accept(findRawValue("migration_mode", given, file, env)[0]) === "dcos";
  for (const key of listKeys(schema)) {
    const [value, origin] = findRawValue(key, given, file, env);
    const locate = (): string => (origin.startsWith(ENVIRONMENT_PREFIX) ? origin : `${positionOf(key)}: ${key}`);
    const accepted = value === undefined ? schema[key].fallback : schema[key].accept(value);
    if (accepted === undefined) {
      problems.push(`${locate()} must be ${describeType(schema[key])}, not ${JSON.stringify(value).slice(0, 80)}`);
    }
    const wanted = accepted ?? schema[key].fallback;
    const isGiven = value !== undefined && accepted !== undefined;
    const conflict = isDcosMode ? findDcosModeConflict(schema[key], wanted) : undefined;
    if (conflict !== undefined && isGiven) problems.push(`${locate()} ${conflict.problem}`);
    values[key] = conflict?.replacement ?? wanted;
    origins[key] = isGiven && conflict === undefined ? origin : "default";
  }
  const retired = [...listRetired(schema)].flatMap(([key, setting]) => {
    const [value, origin] = findRawValue(key, given, file, env);
    return value === undefined ? [] : judgeRetired(setting, key, value, origin);
  });
  const notes = [...warnings, ...retired.map(({ origin, explanation }) => `${origin}: ${explanation}`)];
  return { schema, config: values as Config, origins: origins as Origins, problems, warnings: notes, retired };
}

/** Returns a key's raw value and its source. The value is undefined if the key is not set. */
function findRawValue(
  key: string,
  given: Readonly<Record<string, unknown>>,
  file: string,
  env: ConfigSources["env"],
): [value: unknown, origin: string] {
  const variable = environmentVariable(key);
  if (env[variable] !== undefined) return [env[variable], variable];
  if (given[key] !== undefined) return [given[key], file];
  const defaultVariable = defaultEnvironmentVariable(key);
  return [env[defaultVariable], defaultVariable];
}

const MAX_UNKNOWN_SHOWN = 20;
const MAX_KEY_SHOWN = 80;
const REMEDY = "list the settings with `dcos-net config show`, or look one up with `dcos-net config explain KEY`";

export function describeType({ article, type }: Setting): string {
  return article === undefined ? type : `${article} ${type}`;
}

interface OpenedFile {
  readonly given: Readonly<Record<string, unknown>>;
  /** Returns the file name and position of a key. */
  readonly positionOf: (key: string) => string;
  readonly problems: string[];
  readonly warnings?: readonly string[];
}

function openFile(schema: Schema, content: ConfigSources["text"], file: string): OpenedFile {
  const invalidFile = (problem: string): OpenedFile => ({ given: {}, positionOf: () => file, problems: [problem] });
  if (content === undefined) return { given: {}, positionOf: () => file, problems: [] };
  try {
    const syntax = syntaxForPath(file);
    const { value, positionOf } = readDocument(content, syntax);
    if (syntax === "yaml" && value === null) return openFile(schema, undefined, file);
    if (!isObject(value))
      return invalidFile(`${file}: must be a ${syntax === "yaml" ? "YAML mapping" : "JSON object"}`);
    const other = describeOtherFile(schema, value);
    if (other !== undefined) return invalidFile(`${file}: this is ${other}`);
    const formatKeyPosition = (key: string): string => `${file}, ${formatTextPosition(positionOf(key))}`;
    return { given: value, positionOf: formatKeyPosition, problems: [], warnings: findDuplicateKeys(content, file) };
  } catch (error) {
    if (error instanceof DocumentError) return invalidFile(`${file}, ${error.message}`);
    throw error;
  }
}

/** Describes a document that belongs in the file or directory of a setting. */
function describeOtherFile(schema: Schema, document: object): string | undefined {
  if (hasInstallerKeys(document)) return "a DC/OS cluster configuration: use it with the overlay_network_file setting";
  for (const key of listKeys(schema)) {
    const { file } = schema[key];
    if (file?.keys.some((each) => Object.hasOwn(document, each)))
      return `${file.what}: ${file.remedy ?? `use it with the ${key} setting`}`;
  }
  return undefined;
}
