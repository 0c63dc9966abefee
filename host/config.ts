import { readDocument, repeatedKeys, syntaxOf } from "../lib/document.ts";
import { Mistake, placeText } from "../lib/encoding.ts";
import { NetError } from "../lib/error.ts";
import { nearest } from "../lib/nearest.ts";
import { isObject } from "../lib/object.ts";
import { CLUSTER_SETTINGS } from "./settings/cluster.ts";
import { DNS_SETTINGS } from "./settings/dns.ts";
import { DOCKER_SETTINGS } from "./settings/docker.ts";
import type { Setting } from "./settings/kinds.ts";
import { L7_SETTINGS } from "./settings/l7.ts";
import { NODE_SETTINGS } from "./settings/node.ts";
import { OVERLAY_SETTINGS } from "./settings/overlay.ts";
import { TASKS_SETTINGS } from "./settings/tasks.ts";
import { VIPS_SETTINGS } from "./settings/vips.ts";

/** Where settings are read from when `--config` names no other file. The file may be missing. */
export const DEFAULT_CONFIG_FILE = "/etc/dcos-net/config.json";
const ENVIRONMENT_PREFIX = "DCOS_NET_";
const DEFAULT_PREFIX = `${ENVIRONMENT_PREFIX}DEFAULT_`;

/** Every setting there is. */
export const SCHEMA = {
  ...NODE_SETTINGS,
  ...CLUSTER_SETTINGS,
  ...OVERLAY_SETTINGS,
  ...DOCKER_SETTINGS,
  ...TASKS_SETTINGS,
  ...VIPS_SETTINGS,
  ...L7_SETTINGS,
  ...DNS_SETTINGS,
} as const satisfies Readonly<Record<string, Setting>>;

export type Key = keyof typeof SCHEMA;
/** A checked value for every key. */
export type Config = { readonly [K in Key]: (typeof SCHEMA)[K]["fallback"] };
/** Where a value came from: `default`, the file's path, or the name of an environment variable. */
export type Origins = Readonly<Record<Key, string>>;

export interface ConfigSources {
  /** Content of the configuration file; undefined when there is none. */
  readonly text: Uint8Array | string | undefined;
  /** Its path, for messages. */
  readonly file: string;
  readonly env: Readonly<Record<string, string | undefined>>;
}

/** The settings with what is wrong with them: what can't be used has its default. */
export interface Settings {
  readonly config: Config;
  readonly origins: Origins;
  /** In sentences that begin with the place. */
  readonly problems: readonly string[];
  /** What is odd in the file, but has always been taken: the same. */
  readonly oddities: readonly string[];
}

export const KEYS = Object.keys(SCHEMA) as Key[];

/** Environment variable that overrides a key: `DCOS_NET_RUN_DIR` for `run_dir`. */
export function variableOf(key: Key): string {
  return `${ENVIRONMENT_PREFIX}${key.toUpperCase()}`;
}

/** Environment variable by which a systemd unit brings a default of its own, which the file overrides. */
function defaultVariableOf(key: Key): string {
  return `${DEFAULT_PREFIX}${key.toUpperCase()}`;
}

export function isKey(word: string): word is Key {
  return Object.hasOwn(SCHEMA, word);
}

/** The settings in force. Throws a NetError `invalid` that lists every problem: keys that don't exist, with the nearest
 *  that does, and values of the wrong type. */
export function readConfig(sources: ConfigSources): Settings {
  const settings = judgeConfig(sources);
  const { problems } = settings;
  if (problems.length === 0) return settings;
  throw new NetError("invalid", { tried: "read the configuration", said: problems.join("; "), remedy: REMEDY });
}

/** Default (that of the service before ours), then file, then environment, each overriding the one before. */
export function judgeConfig({ text, file, env }: ConfigSources): Settings {
  const { given, placeOf, problems, oddities = [] } = openFile(text, file);
  for (const key of Object.keys(given)) {
    if (!isKey(key)) problems.push(`${placeOf(key)}: there is no key ${JSON.stringify(key)}${hint(key)}`);
  }
  const values: Partial<Record<Key, string | number>> = {};
  const origins: Partial<Record<Key, string>> = {};
  for (const key of KEYS) {
    const [value, origin] = givenValue(key, given, file, env);
    const accepted = value === undefined ? SCHEMA[key].fallback : SCHEMA[key].accept(value);
    if (accepted === undefined) {
      const where = origin.startsWith(ENVIRONMENT_PREFIX) ? origin : `${placeOf(key)}: ${key}`;
      problems.push(`${where} must be ${withArticle(SCHEMA[key])}, not ${JSON.stringify(value).slice(0, 80)}`);
    }
    values[key] = accepted ?? SCHEMA[key].fallback;
    origins[key] = value === undefined || accepted === undefined ? "default" : origin;
  }
  return { config: values as Config, origins: origins as Origins, problems, oddities };
}

/** What is set for a key and where; an undefined value when nothing is. */
function givenValue(
  key: Key,
  given: Readonly<Record<string, unknown>>,
  file: string,
  env: ConfigSources["env"],
): [value: unknown, origin: string] {
  const variable = variableOf(key);
  if (env[variable] !== undefined) return [env[variable], variable];
  if (given[key] !== undefined) return [given[key], file];
  const ofService = defaultVariableOf(key);
  return [env[ofService], ofService];
}

const REMEDY = "see `dcos-net config show` for the keys and `dcos-net config explain KEY` for one of them";

/** The nearest key in words that follow a refusal; empty when none is near. */
export function hint(key: string): string {
  const meant = nearest(key, KEYS);
  return meant === undefined ? "" : `, did you mean "${meant}"?`;
}

function withArticle({ article, type }: (typeof SCHEMA)[Key]): string {
  return article === undefined ? type : `${article} ${type}`;
}

interface OpenedFile {
  readonly given: Readonly<Record<string, unknown>>;
  /** The file with the place of a key in it. */
  readonly placeOf: (key: string) => string;
  readonly problems: string[];
  readonly oddities?: readonly string[];
}

function openFile(content: ConfigSources["text"], file: string): OpenedFile {
  const refused = (problem: string): OpenedFile => ({ given: {}, placeOf: () => file, problems: [problem] });
  if (content === undefined) return { given: {}, placeOf: () => file, problems: [] };
  try {
    const { value, placeOf } = readDocument(content, syntaxOf(file));
    if (!isObject(value)) return refused(`${file}: must be a JSON object`);
    const other = OTHER_FILES.find(([key]) => Object.hasOwn(value, key));
    if (other !== undefined) return refused(`${file}: this is ${other[1]}`);
    const place = (key: string): string => `${file}, ${placeText(placeOf(key))}`;
    return { given: value, placeOf: place, problems: [], oddities: repeatedKeys(content, file) };
  } catch (error) {
    if (error instanceof Mistake) return refused(`${file}, ${error.message}`);
    throw error;
  }
}

/** Files that people name in the place of this one, by a key that they have. */
const OTHER_FILES: readonly (readonly [key: string, what: string])[] = [
  ["nodes", "a nodes file: name it by the setting nodes_file, or with `dcos-net agent --nodes`"],
  ["overlays", "a list of overlays: name it by the setting overlay_network_file"],
  ["cniVersion", "a CNI configuration, which belongs into cni_dir"],
  ["tasks", "a file of tasks: put it into the folder of the setting task_dir"],
  ["masters", "a configuration of Mesos-DNS: name it by the setting mesos_dns_file"],
  ["resolvers", "a configuration of Mesos-DNS: name it by the setting mesos_dns_file"],
];
