import { NetError } from "../error.ts";

/** The address of a ZooKeeper or etcd ensemble and a path within it. */
export interface EnsembleUrl {
  /** Servers in `host:port` form. */
  readonly servers: readonly string[];
  /** An absolute path without a trailing slash, such as `/dcos-net/overlay`. */
  readonly path: string;
  /** `user:password` for authentication, if any. */
  readonly credentials: string | undefined;
}

/** Caller-specific validation rules and error text. */
export interface EnsembleUrlRules {
  readonly scheme: keyof typeof DEFAULT_PORTS;
  /** The operation to name in errors, such as `use the ZooKeeper URL`. */
  readonly tried: string;
  readonly remedy: string;
  /** Matches a valid path segment. `.` and `..` are always rejected. */
  readonly segment: RegExp;
  readonly host: RegExp;
}

const DEFAULT_PORTS = { zk: 2181, etcd: 2379 } as const;
const MAX_SERVERS = 32;

/**
 * Redacts the passwords of all URLs in `text`. A password may contain unescaped delimiters, so the password is assumed
 * to extend to the last `@` before the next URL or the end of the line. Ambiguous text is redacted rather than exposed.
 */
export function redactPasswords(text: string): string {
  return text.replace(/(:\/\/[^:/\n]*:)(?:(?![\s,"]\w+:\/\/).){0,4096}@/g, "$1***@");
}

/**
 * Parses `scheme://[user:password@]host[:port],…/path`, the format of the Mesos `--zk` flag. The last `@` ends the
 * password. Throws an `invalid` NetError that does not include the password.
 */
export function parseEnsembleUrl(text: string, rules: EnsembleUrlRules): EnsembleUrl {
  const urlError = (reason: string) => new NetError("invalid", { tried: rules.tried, reason, remedy: rules.remedy });
  const parts = /^(\w+):\/\/(?:([^/]*)@)?([^/@]+)(\/[^?#]*)?$/.exec(text.trim());
  if (parts?.[1] !== rules.scheme)
    throw urlError(`the URL must have the form ${rules.scheme}://host:port,host:port/path`);
  const [, , credentials, hosts = "", path = ""] = parts;
  if (credentials !== undefined && !/^[^:]+:./.test(credentials)) {
    throw urlError("the credentials before the @ must have the form user:password");
  }
  // If a password contains a slash, part of the password would be parsed as a server name and then quoted in an error.
  if (path.includes("@") && hosts.split(",").some((name) => parseServer(name.trim(), rules) === undefined)) {
    throw urlError("the credentials must not contain a slash");
  }
  const names = hosts.split(",");
  if (names.length > MAX_SERVERS)
    throw urlError(`the URL lists ${names.length} servers, but at most ${MAX_SERVERS} are allowed`);
  const servers = names.map((name) => {
    const server = parseServer(name.trim(), rules);
    if (server !== undefined) return server;
    // In this case, the invalid name is part of the credentials.
    if (path.includes("@")) throw urlError("the password must not contain a slash");
    const address = rules.host.test("[::1]") ? "an IP address" : "an IPv4 address";
    throw urlError(`${JSON.stringify(name.slice(0, 60))} must have the form host:port, with a hostname or ${address}`);
  });
  const [root, ...segments] = path.replace(/\/+$/, "").split("/");
  const isPath = root === "" && segments.length > 0 && segments.every((segment) => isSegment(segment, rules.segment));
  if (!isPath) throw urlError("the URL path is missing or invalid");
  return { servers, path: `/${segments.join("/")}`, credentials };
}

function isSegment(text: string, rule: RegExp): boolean {
  return text !== "" && text !== "." && text !== ".." && rule.test(text);
}

function parseServer(text: string, rules: EnsembleUrlRules): string | undefined {
  const [, host = "", digits = String(DEFAULT_PORTS[rules.scheme])] =
    /^(\[.*\]|[^:]+)(?::(\d{1,5}))?$/.exec(text) ?? [];
  const port = Number(digits);
  return rules.host.test(host) && port >= 1 && port <= 65_535 ? `${host}:${port}` : undefined;
}
