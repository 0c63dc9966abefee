import { type Directive, trustRawLine } from "../directive.ts";
import type { Backend } from "../pool.ts";
import type { LabelProblem, Labels } from "./port.ts";
import { BadValue, quoteValue } from "./values.ts";

/** Matches the labels that override marathon-lb's configuration templates. */
const TEMPLATE = new RegExp(
  `^HAPROXY_(?:\\d+_)?(?:${[
    "(?:FRONTEND|BACKEND|USERLIST|HTTP_FRONTEND|HTTPS_FRONTEND)_HEAD|FRONTEND_BACKEND_GLUE",
    "BACKEND_(?:REDIRECT_HTTP_TO_HTTPS(?:_WITH_PATH)?|HTTP_OPTIONS|HSTS_OPTIONS|STICKY_OPTIONS)",
    "BACKEND_(?:HTTP|TCP)_HEALTHCHECK_OPTIONS|BACKEND_SERVER_(?:(?:HTTP|TCP)_HEALTHCHECK_)?OPTIONS",
    "HTTP_BACKEND_(?:PROXYPASS|REVPROXY)_GLUE|(?:HTTP|TCP)_BACKEND_NETWORK_ALLOWED_ACL",
    "(?:MAP_)?HTTPS?_FRONTEND_\\w*",
  ].join("|")})$`,
);

/**
 * The backend templates, keyed by the suffix after `HAPROXY_0_BACKEND_`, each with a function that returns true if the
 * template applies to a backend.
 */
const BACKEND_TEMPLATES: Readonly<Record<string, (backend: Backend) => boolean>> = {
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

/** The keywords allowed at the start of a line. None of them can open a section or add a server. */
const KEYWORDS = new Set([
  ...["acl", "balance", "compression", "cookie", "default-server", "fullconn", "hash-type", "no", "option", "redirect"],
  ...["http-after-response", "http-check", "http-request", "http-response", "http-reuse", "retries", "retry-on"],
  ...["stick", "stick-table", "tcp-check", "tcp-request", "tcp-response", "timeout"],
]);

/**
 * Appends the template labels for port `index` to the backend, where they override generated lines. An invalid label is
 * reported to `refuse` and ignored entirely.
 */
export function withTemplates(
  backend: Backend,
  labels: Labels,
  index: number,
  refuse: (problem: LabelProblem) => void,
): Backend {
  let result = backend;
  for (const [name, applies] of Object.entries(BACKEND_TEMPLATES)) {
    const label = `HAPROXY_${index}_BACKEND_${name}`;
    const text = labels[label];
    if (text === undefined || !applies(backend)) continue;
    try {
      result = {
        ...withoutGeneratedHeaders(result, name),
        extra: [...(result.extra ?? []), ...compileTemplate(name, text, backend)],
      };
    } catch (error) {
      if (!(error instanceof BadValue)) throw error;
      refuse({ label, problem: error.message, remedy: error.remedy, closes: false });
    }
  }
  return result;
}

/** Drops the generated forwarding headers, because a later line cannot override them. */
function withoutGeneratedHeaders(backend: Backend, name: string): Backend {
  if (name !== "HTTP_OPTIONS" || backend.http === undefined) return backend;
  return { ...backend, http: { ...backend.http, forwarded: { for: false, port: false, proto: false } } };
}

function compileTemplate(name: string, text: string, backend: Backend): Directive[] {
  // Marathon returns real line breaks, while facts encode them as `\n`.
  const lines = text.replaceAll("\t", " ").split(/\r?\n|\\n/);
  if (lines.some((line) => /\p{Cc}/u.test(line)))
    throw new BadValue("is too long or is not plain text", "use a shorter, plain text value");
  return lines
    .map((line) => line.trim())
    .filter((line) => !/^(?:|#.*|backend \{backend\}|mode \{mode\})$/.test(line))
    .map((line) => expandPlaceholders(name.startsWith("SERVER_") ? toDefaultServerLine(line) : line, backend))
    .map((line) => {
      const [keyword = ""] = line.split(" ");
      if (!KEYWORDS.has(keyword))
        throw new BadValue(`uses the unsupported keyword ${quoteValue(keyword)}`, "remove that line");
      // The generated server lines have no `cookie` values, so HAProxy must generate the values (`dynamic`).
      return trustRawLine(keyword === "cookie" ? `${line} dynamic` : line);
    });
}

/** Converts a server line to `default-server`. Keeps its options and drops the name, address and ID. */
function toDefaultServerLine(line: string): string {
  return `default-server ${line.replace(/^server +\S+ +\S+?\{port\}| id \{serverId\}/g, "").trim()}`;
}

/** Works like Python's `str.format`, except that braces around anything other than a name are literal. */
function expandPlaceholders(line: string, { name, mode, balance, check }: Backend): string {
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
    if (value === undefined)
      throw new BadValue(`uses the undefined placeholder ${quoteValue(found)}`, "replace the placeholder with a value");
    return String(value);
  });
}

/** Reports ignored template labels. Only backend templates are supported, and only if `allowed` is true. */
export function findIgnoredTemplates(labels: Labels, allowed: boolean): LabelProblem[] {
  return Object.keys(labels).flatMap((label) => {
    const isBackendTemplate = Object.hasOwn(BACKEND_TEMPLATES, label.replace(/^HAPROXY_\d+_BACKEND_/, ""));
    if (!TEMPLATE.test(label) || (allowed && isBackendTemplate)) return [];
    const problem = "contains raw HAProxy configuration, which is not allowed in this label";
    const other = isBackendTemplate ? "enable the l7_templates setting" : "use a pool definition";
    return [{ label, problem, remedy: `use the standard labels, or ${other}`, closes: false }];
  });
}
