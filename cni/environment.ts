import { CNI_ERROR, CniError } from "./error.ts";
import { isVerb, type Verb } from "./version.ts";

/** The validated CNI environment variables. Values that the verb does not require may be empty. */
export interface Environment {
  readonly verb: Verb;
  readonly containerId: string;
  /** Path of the container's network namespace. */
  readonly netnsPath: string;
  readonly ifname: string;
  /** Raw CNI_ARGS. Plugins that use arguments validate it with `cni/arguments.ts`. */
  readonly args: string;
  /** The non-empty entries of CNI_PATH, in order. */
  readonly path: readonly string[];
  /** The caller allows CNI_NETNS to be the plugin's own namespace. */
  readonly netnsOverride: boolean;
}

/**
 * Maximum length of a container ID or network name. CNI sets no limit, but both values become file names in dcos-net
 * and in libcni's cache, so a value longer than NAME_MAX would fail partway through ADD. The ID of a Mesos container
 * nested five levels deep has 221 characters.
 */
export const NAME_LIMIT = 255;

/** IFNAMSIZ (linux/if.h) without the terminating NUL. */
const IFNAME_BYTES = 15;
const LETTERS_AND_DIGITS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
const utf8 = new TextEncoder();

interface Variable {
  readonly name: string;
  readonly requiredFor: readonly Verb[];
  /** Validates the value if the verb requires it. */
  readonly check?: (value: string) => void;
}

/**
 * Missing variables are reported in this order. The specification makes CNI_PATH optional, but dcos-net requires it for
 * compatibility with the Go CNI library. All runtimes set it.
 */
const VARIABLES = [
  { name: "CNI_COMMAND", requiredFor: [] },
  { name: "CNI_CONTAINERID", requiredFor: ["ADD", "DEL", "CHECK"], check: checkContainerId },
  { name: "CNI_NETNS", requiredFor: ["ADD", "CHECK"] },
  { name: "CNI_IFNAME", requiredFor: ["ADD", "DEL", "CHECK"], check: checkInterfaceName },
  { name: "CNI_ARGS", requiredFor: [] },
  { name: "CNI_PATH", requiredFor: ["ADD", "DEL", "CHECK", "GC", "STATUS"] },
  { name: "CNI_NETNS_OVERRIDE", requiredFor: [] },
] as const satisfies readonly Variable[];

/**
 * Parses the environment, or returns undefined without CNI_COMMAND. Empty values count as missing. Checks the verb
 * first, then reports all missing variables together, then validates each value. Throws code 3 or 4.
 */
export function readEnvironment(env: Readonly<Record<string, string | undefined>>): Environment | undefined {
  const value = (name: (typeof VARIABLES)[number]["name"]) => env[name] ?? "";
  const verb = value("CNI_COMMAND");
  if (verb === "") return undefined;
  if (!isVerb(verb)) throw environmentError(`unknown CNI_COMMAND: ${verb.slice(0, 100)}`);
  requireVariables(verb, env);
  return {
    verb,
    containerId: value("CNI_CONTAINERID"),
    netnsPath: value("CNI_NETNS"),
    ifname: value("CNI_IFNAME"),
    args: value("CNI_ARGS"),
    path: value("CNI_PATH")
      .split(":")
      .filter((directory) => directory !== ""),
    netnsOverride: ["1", "true"].includes(value("CNI_NETNS_OVERRIDE").toLowerCase()),
  };
}

function requireVariables(verb: Verb, env: Readonly<Record<string, string | undefined>>): void {
  const missing: string[] = [];
  for (const { name, requiredFor } of VARIABLES as readonly Variable[]) {
    if (requiredFor.includes(verb) && (env[name] ?? "") === "") missing.push(name);
  }
  if (missing.length > 0) throw environmentError(`required env variables [${missing.join(",")}] missing`);
  for (const { name, requiredFor, check } of VARIABLES as readonly Variable[]) {
    if (requiredFor.includes(verb)) check?.(env[name] ?? "");
  }
}

/** Throws code 3 or 4 unless `id` is safe to use as a file name. */
export function checkContainerId(id: string): void {
  if (id === "") throw new CniError(CNI_ERROR.unknownContainer, "missing containerID");
  if (!isName(id)) throw environmentError("invalid characters in containerID", id.slice(0, NAME_LIMIT));
  if (id.length > NAME_LIMIT)
    throw environmentError("containerID is too long", `${id.length} characters, at most ${NAME_LIMIT}`);
}

/** Throws code 7 unless `name` is safe to use as a directory name. */
export function checkNetworkName(name: string): void {
  if (name === "") throw new CniError(CNI_ERROR.invalidConfig, "missing network name");
  if (!isName(name)) {
    const shown = name.slice(0, NAME_LIMIT);
    throw new CniError(CNI_ERROR.invalidConfig, "invalid characters found in network name", shown);
  }
  if (name.length > NAME_LIMIT) {
    const details = `${name.length} characters, at most ${NAME_LIMIT}`;
    throw new CniError(CNI_ERROR.invalidConfig, "network name is too long", details);
  }
}

/** Throws code 4 unless `name` is a valid Linux interface name (dev_valid_name in net/core/dev.c). */
export function checkInterfaceName(name: string): void {
  if (name === "") throw environmentError("interface name is empty");
  if (isName(name) && name.length <= IFNAME_BYTES) return;
  if (utf8.encode(name).length > IFNAME_BYTES) {
    throw environmentError("interface name is too long", "interface name should be less than 16 characters");
  }
  if (name === "." || name === "..") throw environmentError("interface name is . or ..");
  if (/[\s\u0085/:]/u.test(name)) throw environmentError("interface name contains / or : or whitespace characters");
}

/** Matches `[a-zA-Z0-9][a-zA-Z0-9_.-]*`. Compiling a regular expression would add 40 µs to every call. */
function isName(text: string): boolean {
  for (let at = 0; at < text.length; at++) {
    const character = text.charAt(at);
    if (!LETTERS_AND_DIGITS.includes(character) && (at === 0 || !"_.-".includes(character))) return false;
  }
  return text !== "";
}

function environmentError(message: string, details?: string): CniError {
  return new CniError(CNI_ERROR.invalidEnvironment, message, details);
}
