import { type Directive, trusted } from "../directive.ts";
import type { Backend } from "../pool.ts";
import type { LabelProblem, Labels } from "./port.ts";
import { BadValue, shown } from "./values.ts";

/** Labels that replace parts of marathon-lb's own configuration by text. */
const TEMPLATE = new RegExp(
  `^HAPROXY_(?:\\d+_)?(?:${[
    "(?:FRONTEND|BACKEND|USERLIST|HTTP_FRONTEND|HTTPS_FRONTEND)_HEAD|FRONTEND_BACKEND_GLUE",
    "BACKEND_(?:REDIRECT_HTTP_TO_HTTPS(?:_WITH_PATH)?|HTTP_OPTIONS|HSTS_OPTIONS|STICKY_OPTIONS)",
    "BACKEND_(?:HTTP|TCP)_HEALTHCHECK_OPTIONS|BACKEND_SERVER_(?:(?:HTTP|TCP)_HEALTHCHECK_)?OPTIONS",
    "HTTP_BACKEND_(?:PROXYPASS|REVPROXY)_GLUE|(?:HTTP|TCP)_BACKEND_NETWORK_ALLOWED_ACL",
    "(?:MAP_)?HTTPS?_FRONTEND_\\w*",
  ].join("|")})$`,
);

/** Those that concern one backend alone, by their name after `HAPROXY_0_BACKEND_`, and when marathon-lb uses each. */
const OF_BACKEND: Readonly<Record<string, (backend: Backend) => boolean>> = {
  HEAD: () => true,
  HTTP_OPTIONS: ({ mode }) => mode === "http",
  HSTS_OPTIONS: ({ http }) => http?.hstsSeconds !== undefined,
  STICKY_OPTIONS: ({ sticky }) => sticky !== undefined,
  HTTP_HEALTHCHECK_OPTIONS: ({ check }) => check?.kind === "http",
  TCP_HEALTHCHECK_OPTIONS: ({ check }) => check?.kind === "tcp",
  SERVER_OPTIONS: () => true,
  SERVER_HTTP_HEALTHCHECK_OPTIONS: ({ check }) => check?.kind === "http",
  SERVER_TCP_HEALTHCHECK_OPTIONS: ({ check }) => check?.kind === "tcp",
};

/** What a line may begin with. None of these opens a section, or adds a server. */
const KEYWORDS = new Set([
  ...["acl", "balance", "compression", "cookie", "default-server", "fullconn", "hash-type", "no", "option", "redirect"],
  ...["http-after-response", "http-check", "http-request", "http-response", "http-reuse", "retries", "retry-on"],
  ...["stick", "stick-table", "tcp-check", "tcp-request", "tcp-response", "timeout"],
]);

/** The backend of port `index` with the lines of its template labels, which come last and so override ours. A bad label
 *  is told to `refuse` and left out as a whole. */
export function withTemplates(
  backend: Backend,
  labels: Labels,
  index: number,
  refuse: (problem: LabelProblem) => void,
): Backend {
  let result = backend;
  for (const [name, applies] of Object.entries(OF_BACKEND)) {
    const label = `HAPROXY_${index}_BACKEND_${name}`;
    const text = labels[label];
    if (text === undefined || !applies(backend)) continue;
    try {
      result = { ...withoutOwn(result, name), extra: [...(result.extra ?? []), ...linesOf(name, text, backend)] };
    } catch (error) {
      if (!(error instanceof BadValue)) throw error;
      refuse({ label, problem: error.message, remedy: error.remedy, closes: false });
    }
  }
  return result;
}

/** Headers that we add can't be overridden by a later line. */
function withoutOwn(backend: Backend, name: string): Backend {
  if (name !== "HTTP_OPTIONS" || backend.http === undefined) return backend;
  return { ...backend, http: { ...backend.http, forwarded: { for: false, port: false, proto: false } } };
}

function linesOf(name: string, text: string, backend: Backend): Directive[] {
  // Marathon gives line breaks as they are, facts as a backslash and an n.
  const lines = text.replaceAll("\t", " ").split(/\r?\n|\\n/);
  if (lines.some((line) => /\p{Cc}/u.test(line))) throw new BadValue("is too long, or no plain text", "shorten it");
  return lines
    .map((line) => line.trim())
    .filter((line) => !/^(?:|#.*|backend \{backend\}|mode \{mode\})$/.test(line))
    .map((line) => filled(name.startsWith("SERVER_") ? forAllServers(line) : line, backend))
    .map((line) => {
      const [keyword = ""] = line.split(" ");
      if (!KEYWORDS.has(keyword)) throw new BadValue(`has a line of ${shown(keyword)}`, "take that line out");
      // Servers have no cookies of their own here.
      return trusted(keyword === "cookie" ? `${line} dynamic` : line);
    });
}

/** Name, address and id of a server are ours to give; its options hold for all. */
function forAllServers(line: string): string {
  return `default-server ${line.replace(/^server +\S+ +\S+?\{port\}| id \{serverId\}/g, "").trim()}`;
}

/** As Python's `str.format`, but braces around anything else than a name stand for themselves. */
function filled(line: string, { name, mode, balance, check }: Backend): string {
  const values: Readonly<Record<string, string | number | undefined>> = {
    backend: name,
    mode,
    balance,
    cookieOptions: "",
    healthCheckOptions: "",
    otherOptions: "",
    healthCheckPath: check?.path,
    healthCheckFalls: check?.fall,
    healthCheckPortOptions: "",
    healthCheckTimeoutSeconds: check?.timeoutSeconds,
    healthCheckIntervalSeconds: check?.intervalSeconds,
  };
  return line.replace(/\{\{|\}\}|\{([a-z]\w*)\}/g, (found, key: string | undefined) => {
    if (key === undefined) return found.charAt(0);
    const value = Object.hasOwn(values, key) ? values[key] : undefined;
    if (value === undefined) throw new BadValue(`has ${shown(found)}, which has no value here`, "write the value");
    return String(value);
  });
}

/** Template labels that aren't read: those of backends unless they are `allowed`, and all others. */
export function unreadTemplates(labels: Labels, allowed: boolean): LabelProblem[] {
  return Object.keys(labels).flatMap((label) => {
    const isOfBackend = Object.hasOwn(OF_BACKEND, label.replace(/^HAPROXY_\d+_BACKEND_/, ""));
    if (!TEMPLATE.test(label) || (allowed && isOfBackend)) return [];
    const problem = "is text for HAProxy's configuration, which labels can't change here";
    const other = isOfBackend ? "allow it with the setting l7_templates" : "in a pool document";
    return [{ label, problem, remedy: `say it with the other labels, or ${other}`, closes: false }];
  });
}
