import type { Backend, HttpOptions } from "../../pool.ts";
import { BadValue } from "../values.ts";
import { checkBackendLines, invertAllowRules, skipsFilters } from "./backend-lines.ts";
import type { TemplateName } from "./catalog.ts";
import { translateLines } from "./legacy.ts";
import { type Line, type Placeholders, renderLine, unsupportedKeyword } from "./line.ts";
import type { Overrides } from "./overrides.ts";
import { applyServerTemplate, compileServerTemplate, SERVER_PLACEHOLDERS, withoutCheck } from "./server-line.ts";

/** A backend and the template lines that it has collected. */
interface Draft {
  readonly backend: Backend;
  readonly lines: readonly Line[];
  readonly replacesServers?: boolean;
}

interface Context {
  readonly overrides: Overrides;
  readonly values: Placeholders;
}

/** The HTTP templates. Each replaces the generated lines for `fields`, and is used only if the first field is set. */
const HTTP_TEMPLATES: readonly (readonly [TemplateName, fields: readonly (keyof HttpOptions)[]])[] = [
  ["BACKEND_HSTS_OPTIONS", ["hstsSeconds", "hstsAlways"]],
  ["BACKEND_HTTP_OPTIONS", ["forwarded"]],
  ["HTTP_BACKEND_PROXYPASS_GLUE", ["rewrite", "host"]],
  ["HTTP_BACKEND_REVPROXY_GLUE", ["locationBelow", "locationHosts"]],
  ["HTTP_BACKEND_REDIR", ["rootRedirect"]],
];
const NO_FORWARDED_HEADERS = { for: false, port: false, proto: false };
const always = (): boolean => true;

/** Applies the backend templates in marathon-lb's order. Returns undefined if an empty head removes the backend. */
export function applyBackendTemplates(
  backend: Backend,
  overrides: Overrides,
  values: Placeholders,
): Backend | undefined {
  const head = overrides.compile("BACKEND_HEAD", { values, compile: (lines) => compileHead(lines, backend, values) });
  if (head === "empty") return undefined;
  const steps = [applyHttpTemplates, applyUserList, applyAllowList, applySticky, applyCheck, applyServers];
  const initial: Draft = { backend, lines: head ?? [] };
  const draft = steps.reduce((previous, step) => step(previous, { overrides, values }), initial);
  const templated = finish(draft, overrides);
  // Frontend rules stay in effect with the default backend lines.
  const restricts = [...overrides.restricting].some((name) => !/FRONTEND|REDIRECT/.test(name));
  if (draft.lines.length === 0 || draft.replacesServers === true || restricts) return templated;
  const { name: _, servers: __, targets: ___, ...defaults } = backend;
  return { ...templated, defaults };
}

function compileHead(lines: readonly Line[], { name, mode }: Backend, values: Placeholders): readonly Line[] | "empty" {
  if (lines.length === 0) return "empty";
  const generated = [`backend ${name}`, `mode ${mode}`, `balance ${values["balance"]}`];
  const added = lines.filter((line) => !generated.includes(line.join(" ")));
  checkBackendLines(added.filter((line) => line.join(" ") !== "mode http"));
  return added;
}

function applyHttpTemplates(draft: Draft, { overrides, values }: Context): Draft {
  return HTTP_TEMPLATES.reduce(({ backend, lines }: Draft, [name, fields]): Draft => {
    const [trigger = "forwarded"] = fields;
    if (backend.http?.[trigger] === undefined) return { backend, lines };
    const added = overrides.compile(name, { values, compile: checkBackendLines });
    if (added === undefined) return { backend, lines };
    const kept = Object.entries(backend.http).filter(([field]) => !fields.some((replaced) => replaced === field));
    const http: HttpOptions = { forwarded: NO_FORWARDED_HEADERS, ...Object.fromEntries(kept) };
    return { backend: { ...backend, http }, lines: [...lines, ...added] };
  }, draft);
}

function applyUserList({ backend, lines }: Draft, { overrides, values }: Context): Draft {
  const { http } = backend;
  if (http?.auth === undefined) return { backend, lines };
  const users = overrides.compile("USERLIST_HEAD", {
    values: { ...values, user: http.auth.user, passwd: http.auth.hash },
    restricts: always,
    compile: (all) =>
      all
        .filter((line) => line.join(" ") !== `userlist user_${backend.name}`)
        .map((line) => {
          if (line[0] !== "user" && line[0] !== "group") throw unsupportedKeyword(line);
          return renderLine(line);
        }),
  });
  return { backend: users ? { ...backend, http: { ...http, auth: { ...http.auth, users } } } : backend, lines };
}

function applyAllowList(draft: Draft, { overrides, values }: Context): Draft {
  const { allowed, ...backend } = draft.backend;
  if (allowed === undefined) return draft;
  const prefix = backend.mode === "http" ? "HTTP" : "TCP";
  const [acl, rules] = [`${prefix}_BACKEND_NETWORK_ALLOWED_ACL`, `${prefix}_BACKEND_ACL_ALLOW_DENY`] as const;
  const parts = [
    ...allowed.map((network) => ({ name: acl, values: { ...values, network_allowed: network } })),
    { name: rules, values },
  ];
  const compiled = parts.map(({ name, values }) =>
    overrides.compile(name, { values, compile: checkBackendLines, restricts: always }),
  );
  if (compiled.every((lines) => lines === undefined)) return draft;
  const added = parts.flatMap(({ name, values }, index) => compiled[index] ?? overrides.expandDefault(name, values));
  return { backend, lines: [...draft.lines, ...added] };
}

function applySticky(draft: Draft, { overrides, values }: Context): Draft {
  const { sticky, ...backend } = draft.backend;
  const added = sticky && overrides.compile("BACKEND_STICKY_OPTIONS", { values, compile: checkBackendLines });
  return added ? { backend, lines: [...draft.lines, ...added] } : draft;
}

function applyCheck(draft: Draft, { overrides, values }: Context): Draft {
  const { check } = draft.backend;
  if (check === undefined) return draft;
  const kind = check.kind === "http" ? "HTTP" : "TCP";
  const added = overrides.compile(`BACKEND_${kind}_HEALTHCHECK_OPTIONS`, { values, compile: checkBackendLines });
  const options = overrides.compile(`BACKEND_SERVER_${kind}_HEALTHCHECK_OPTIONS`, { values, compile: compileOptions });
  // The template decides whether the check sends an HTTP request.
  const backend: Backend = added === undefined ? draft.backend : { ...draft.backend, check: { ...check, kind: "tcp" } };
  const lines = [...draft.lines, ...(added ?? [])];
  if (options === undefined) return { backend, lines };
  return {
    backend: options.includes("check") ? backend : withoutCheck(backend),
    lines: options.length === 0 ? lines : [...lines, ["default-server", ...options]],
  };
}

function compileOptions([first = [], ...others]: readonly Line[]): Line {
  if (others.length > 0) throw new BadValue("has several lines", "put all server options on one line");
  return first;
}

function applyServers(draft: Draft, { overrides, values }: Context): Draft {
  const template = overrides.compile("BACKEND_SERVER_OPTIONS", {
    values: { ...values, ...SERVER_PLACEHOLDERS },
    compile: compileServerTemplate,
  });
  if (template === undefined) return draft;
  const { backend, lines } = applyServerTemplate(draft.backend, template);
  return { backend, lines: [...draft.lines, ...lines], replacesServers: true };
}

function finish({ backend, lines: collected }: Draft, overrides: Overrides): Backend {
  if (collected.length === 0) return backend;
  const { http } = backend;
  const inverted = invertAllowRules(collected);
  if (skipsFilters(inverted, http?.rewrite !== undefined)) {
    overrides.report("BACKEND_HTTP_OPTIONS", {
      problem: "has an http-request allow rule, which now also skips the request rewrites",
      remedy: "use http-request deny with unless",
      closes: false,
    });
  }
  // Server lines have no `cookie` values, so HAProxy must derive the values from the addresses.
  const lines = translateLines(inverted).flatMap((line) =>
    line[0] === "cookie"
      ? [
          ["dynamic-cookie-key", "dcos-net"],
          [...line, "dynamic"],
        ]
      : [line],
  );
  // Request rules must see the original path and Host header.
  const isEarly = ([keyword = ""]: Line): boolean => http !== undefined && /^(?:acl|http-request)$/.test(keyword);
  const rules = [...(http?.rules ?? []), ...lines.filter(isEarly).map(renderLine)];
  return {
    ...backend,
    ...(http !== undefined && { http: { ...http, rules } }),
    extra: [...(backend.extra ?? []), ...lines.filter((line) => !isEarly(line)).map(renderLine)],
  };
}
