import { NetError } from "../../lib/error.ts";
import { DocumentError } from "../../lib/formats/encoding.ts";
import { isObject } from "../../lib/formats/object.ts";
import type { Files } from "../../lib/storage/files.ts";
import { parseErlangTerms, type Term } from "./erlang-terms.ts";

/** The DC/OS host configuration directory. */
export const ETC = "/opt/mesosphere/etc";
const DAEMON_CONFIG = `${ETC}/dcos-net.config.d`;
/** The presence of this file makes the daemon use TLS. */
export const TLS_CONFIG = `${DAEMON_CONFIG}/tls.config`;
/** In the order in which the daemon's start script reads them. */
const ENVIRONMENT_FILES = ["dcos_net", "dns_config", "dns_config_master", "dns_search_config"];

/** One key of the DC/OS network configuration. */
export interface DcosValue {
  readonly value: unknown;
  readonly file: string;
}

/**
 * The effective DC/OS network configuration. A key is `APPLICATION.KEY` for the daemon's settings, `overlay.KEY` for
 * the Mesos overlay module, or the name of an environment variable.
 */
export type DcosConfig = ReadonlyMap<string, DcosValue>;

/** Reads the configuration with the daemon's precedence. Throws a NetError `invalid` for a malformed file. */
export function readDcosConfig(files: Files, isMaster: boolean): DcosConfig {
  const config = new Map<string, DcosValue>();
  const add = (file: string, read: (files: Files, path: string) => [string, unknown][], prefix = ""): void => {
    for (const [key, value] of read(files, file)) config.set(prefix + key, { value, file });
  };
  for (const name of ENVIRONMENT_FILES) add(`${ETC}/${name}`, readEnvironmentFile);
  for (const name of files.list(DAEMON_CONFIG).sort()) add(`${DAEMON_CONFIG}/${name}`, readApplications);
  add(`${ETC}/dcos-dns.json`, readJsonEntries, "dcos_dns.");
  add(`${ETC}/overlay/config/${isMaster ? "agent-master.json" : "agent.json"}`, readOverlayModule, "overlay.");
  return config;
}

/** Returns undefined if the file does not exist. */
export function readTextFile(files: Files, path: string): string | undefined {
  const bytes = files.read(path);
  return bytes === undefined ? undefined : new TextDecoder().decode(bytes);
}

/** Returns undefined if the file does not exist. */
export function readJsonFile(files: Files, path: string): unknown {
  const text = readTextFile(files, path);
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch {
    throw malformedError(path, "the file is not valid JSON");
  }
}

/** Reads `NAME=VALUE` lines in the subset of shell syntax that systemd's EnvironmentFile also accepts. */
export function readEnvironmentFile(files: Files, path: string): [string, string][] {
  const assignments = (readTextFile(files, path) ?? "").matchAll(/^[ \t]*(?:export[ \t]+)?(\w+)=(.*)$/gm);
  return [...assignments].map(([, name = "", value = ""]) => [name, value.trim().replace(/^(["'])(.*)\1$/, "$2")]);
}

export function readJsonEntries(files: Files, path: string): [string, unknown][] {
  const value = readJsonFile(files, path) ?? {};
  if (!isObject(value)) throw malformedError(path, "the file must contain a JSON object");
  return Object.entries(value);
}

function readOverlayModule(files: Files, path: string): [string, unknown][] {
  return readJsonEntries(files, path).flatMap(([key, value]) =>
    key === "network_config" && isObject(value) ? Object.entries(value) : [[key, value]],
  );
}

/** Reads a file of the form `[{APPLICATION, [{KEY, VALUE}, ...]}, ...].` */
function readApplications(files: Files, path: string): [string, unknown][] {
  const entries = (term: Term): [string, Term][] => {
    const isEntry = (each: unknown): each is [string, Term] =>
      Array.isArray(each) && each.length === 2 && typeof each[0] === "string";
    if (Array.isArray(term) && term.every(isEntry)) return term;
    throw malformedError(path, "expected a list of the form [{APPLICATION, [{KEY, VALUE}]}]");
  };
  return readErlangFile(files, path)
    .flatMap(entries)
    .flatMap(([application, keys]) =>
      entries(keys).map(([key, value]): [string, unknown] => [`${application}.${key}`, toJson(value)]),
    );
}

function readErlangFile(files: Files, path: string): Term[] {
  try {
    return parseErlangTerms(readTextFile(files, path) ?? "");
  } catch (error) {
    throw error instanceof DocumentError ? malformedError(path, error.message) : error;
  }
}

/** Converts maps to objects. The daemon writes a DNS name in a map key as a reversed list of labels. */
function toJson(term: Term): unknown {
  if (Array.isArray(term)) return term.map(toJson);
  if (!(term instanceof Map)) return term;
  const name = (key: Term): string => (Array.isArray(key) ? key.toReversed().join(".") : String(key));
  return Object.fromEntries([...term].map(([key, value]) => [name(key), toJson(value)]));
}

function malformedError(path: string, reason: string): NetError {
  return new NetError("invalid", { tried: `read ${path}`, reason, remedy: "repair or restore the file" });
}
