import { CNI_ERROR, CniError } from "./error.ts";

/** All released CNI versions, oldest first. dcos-net supports all of them. */
export const CNI_VERSIONS = ["0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"] as const;

/** One of {@link CNI_VERSIONS}. */
export type CniVersion = (typeof CNI_VERSIONS)[number];

/** Used in the VERSION response and in errors that occur before version negotiation. */
export const NEWEST_VERSION: CniVersion = "1.1.0";

/** The CNI version that introduced each verb. */
const MIN_VERSION_BY_VERB = {
  ADD: "0.1.0",
  DEL: "0.1.0",
  VERSION: "0.1.0",
  CHECK: "0.4.0",
  GC: "1.1.0",
  STATUS: "1.1.0",
} as const satisfies Readonly<Record<string, CniVersion>>;

/** A value of CNI_COMMAND. */
export type Verb = keyof typeof MIN_VERSION_BY_VERB;

/** Verbs must be uppercase. */
export function isVerb(text: string): text is Verb {
  return Object.hasOwn(MIN_VERSION_BY_VERB, text);
}

/**
 * Returns the configured version. Throws code 1 unless it exactly matches a released version. Mesos omits the version,
 * so the default is 0.1.0, as in the Go CNI library.
 */
export function negotiateVersion(configured: string | undefined): CniVersion {
  if (configured === undefined) return "0.1.0";
  const version = CNI_VERSIONS.find((candidate) => candidate === configured);
  if (version !== undefined) return version;
  const supported = CNI_VERSIONS.map((candidate) => JSON.stringify(candidate)).join(" ");
  throw new CniError(
    CNI_ERROR.incompatibleVersion,
    "incompatible CNI versions",
    `config is ${JSON.stringify(configured.slice(0, 100))}, plugin supports [${supported}]`,
  );
}

/** Returns true if `version` is `min` or newer. */
export function isAtLeast(version: CniVersion, min: CniVersion): boolean {
  return CNI_VERSIONS.indexOf(version) >= CNI_VERSIONS.indexOf(min);
}

/** Throws code 1 when the configuration's version is older than the verb. */
export function requireVerb(verb: Verb, version: CniVersion): void {
  if (isAtLeast(version, MIN_VERSION_BY_VERB[verb])) return;
  throw new CniError(
    CNI_ERROR.incompatibleVersion,
    `config version does not allow ${verb}`,
    `config is ${JSON.stringify(version)}, ${verb} requires ${JSON.stringify(MIN_VERSION_BY_VERB[verb])}`,
  );
}

/** Returns the VERSION response. Like the Go library, reports the newest version, so stdin need not be read. */
export function formatVersionResponse(): string {
  return `${JSON.stringify({ cniVersion: NEWEST_VERSION, supportedVersions: CNI_VERSIONS })}\n`;
}
