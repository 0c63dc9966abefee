import { escapeRegex } from "../config-backend.ts";
import { type Directive, directive, joinDirectives, literal, trustRawLine, word } from "../directive.ts";
import * as values from "../marathon-lb/values.ts";
import type { Backend, Check, HttpOptions } from "../pool.ts";
import type { BackendDocument, CustomCheckDocument, Protocol, RewriteDocument, Switch } from "./document.ts";
import { compileRawLines, parseOrReport, validValue, withFieldPath } from "./field-errors.ts";
import { compileMatcher, type Matcher } from "./match.ts";
import { isEncrypted, isHttp } from "./protocols.ts";
import { parseRawLines } from "./raw-lines.ts";
import { type Report, reportBelow } from "./remark.ts";
import { compileV1Servers } from "./v1.ts";

const COOKIE = "dcos-net-server";
const CHECK = { intervalSeconds: 2, timeoutSeconds: 2, fall: 3 } as const;
/** The algorithms with arguments that only pool definitions support. */
const BALANCE_WITH_ARGUMENTS: readonly RegExp[] = [
  /^(?:random\(\d\)|rdp-cookie(?:\(\w+\))?)$/,
  /^uri(?: whole| path-only| (?:len|depth) \d{1,4})+$/,
  /^(?:hdr\([\w-]+\) use_domain_only|url_param [\w.-]+ check_post)$/,
];

export interface CompiledBackend {
  /** The backend without the servers of tasks. */
  readonly backend: Backend;
  readonly services: readonly Matcher[];
}

/** Throws a ShapeError with the path of the invalid field. */
export function compileBackend(
  spec: BackendDocument,
  protocol: Protocol,
  isTrusted: boolean,
  report: Report,
): CompiledBackend {
  const { name, balance, miscStrs = [], rewriteHttp = {}, customCheck = {} } = spec;
  const matchers = compileServices(spec, isTrusted, report);
  const rawLines = compileRawLines(miscStrs, "backend", isTrusted, report);
  const isChecked = matchers.some((matcher) => matcher.isChecked);
  // A backend without servers rejects all traffic, so it cannot bypass an access rule in an unusable line.
  const services = (rawLines === undefined ? [] : matchers).map((matcher) => ({
    ...matcher,
    ...(isChecked &&
      !matcher.isChecked && { options: joinDirectives([directive`no-check`, ...listOf(matcher.options)]) }),
  }));
  const { check, lines: checkLines } = compileCheck(
    customCheck,
    protocol,
    isTrusted,
    reportBelow("customCheck", report),
  );
  const http = isHttp(protocol) ? withFieldPath("rewriteHttp", () => compileHttpOptions(rewriteHttp)) : undefined;
  reportRewriteProblems(rewriteHttp, http, rawLines ?? [], report);
  const { sticky, lines: stickyLines = [] } = http ? compileSticky(rewriteHttp.sticky, isTrusted, report) : {};
  const lines = [...renderExactRewrite(http?.rewrite), ...stickyLines, ...checkLines, ...(rawLines ?? [])];
  const hasCookie = lines.some((line) => line.startsWith("cookie "));
  const extra = hasCookie ? [directive`dynamic-cookie-key dcos-net`, ...lines] : lines;
  const targets = services.flatMap(({ fixed, weight, options }) =>
    fixed === undefined ? [] : [{ ...fixed, weight, ...(options && { options }) }],
  );
  return {
    services,
    backend: {
      name,
      mode: http ? "http" : "tcp",
      balance: withFieldPath("balance", () => compileBalance(balance)),
      servers: [],
      ...(targets.length > 0 && { targets }),
      ...(isChecked && { check }),
      ...(http && { http }),
      ...(sticky && !hasCookie && { sticky }),
      ...(isEncrypted(protocol) && { serverTls: {} }),
      ...(extra.length > 0 && { extra }),
    },
  };
}

function listOf<T>(value: T | undefined): T[] {
  return value === undefined ? [] : [value];
}

function compileServices({ services = [], servers }: BackendDocument, isTrusted: boolean, report: Report): Matcher[] {
  const v1 = validValue(servers, "servers", report) ?? [];
  if (services.length === 0) {
    if (v1.length === 0) report("warning", "services", "selects no tasks, so the backend is empty", "add a service");
    return compileV1Servers(v1, isTrusted, report);
  }
  if (v1.length > 0) report("warning", "servers", "is ignored because the backend has services", "remove one field");
  return services.flatMap((service, index) => {
    const at = `services[${index}]`;
    const reportEndpoint = reportBelow(`${at}.endpoint`, report);
    return withFieldPath(at, () => compileMatcher(service, isTrusted, reportEndpoint)) ?? [];
  });
}

function compileBalance(text: string | undefined): Directive {
  if (!text) return directive`roundrobin`;
  return BALANCE_WITH_ARGUMENTS.some((form) => form.test(text)) ? trustRawLine(text) : values.parseBalance(text);
}

function compileCheck(
  { httpchk, httpchkMiscStr = "", sslHelloChk, miscStr }: CustomCheckDocument,
  protocol: Protocol,
  isTrusted: boolean,
  report: Report,
): { readonly check: Check; readonly lines: readonly Directive[] } {
  const text = validValue(miscStr, "miscStr", report) ?? "";
  const custom = parseOrReport("skipped", "miscStr", report, () => parseRawLines(text, "backend", isTrusted)) ?? [];
  const sendsHello = validValue(sslHelloChk, "sslHelloChk", report) === true;
  if (httpchk !== true) {
    if (httpchkMiscStr !== "")
      report("warning", "httpchkMiscStr", "has no effect without httpchk", "set httpchk to true");
    // The check of an encrypted backend already performs a complete TLS handshake.
    const hello = sendsHello && !isEncrypted(protocol) ? [directive`option ssl-hello-chk`] : [];
    return { check: { kind: "tcp", ...CHECK }, lines: [...hello, ...custom] };
  }
  if (sendsHello) report("warning", "sslHelloChk", "is ignored because httpchk is set", "use only one kind of check");
  const request = parseOrReport("skipped", "httpchkMiscStr", report, () => parseCheckRequest(httpchkMiscStr)) ?? [];
  const path = /(?:^|\s)(\/\S*)/.exec(httpchkMiscStr)?.[1] ?? "/";
  return { check: { kind: "http", path, ...CHECK }, lines: [...request, ...custom] };
}

/**
 * Translates the arguments of `option httpchk`, such as `HEAD /health HTTP/1.1\r\nHost:\ shop.example`. Current HAProxy
 * versions accept headers only in `http-check send`. Returns no line for a plain GET request.
 */
function parseCheckRequest(text: string): Directive[] {
  const [request = "", ...headerLines] = text.replaceAll("\\ ", " ").replaceAll('"', "").split("\\r\\n");
  const parts = /^(?:([A-Z]+) +)?(\/\S*|\*|https?:\/\/\S+)?(?: +(HTTP\/1\.[01]))?$/.exec(request.trim());
  const headers = headerLines.filter((line) => line.trim() !== "").map((line) => /^([\w-]+): *(.+)$/.exec(line.trim()));
  if (parts === null || headers.includes(null))
    throw new values.BadValue(
      "is not an HTTP request",
      String.raw`use a value such as GET /health HTTP/1.1\r\nHost:\ shop`,
    );
  const [, method = "GET", uri = "/", version] = parts;
  if (method === "GET" && uri.startsWith("/") && version === undefined && headers.length === 0) return [];
  return [
    joinDirectives([
      directive`http-check send meth ${word(method)} uri ${word(uri)} ver ${word(version ?? "HTTP/1.0")}`,
      ...headers.map((header) => directive`hdr ${word(header?.[1] ?? "")} ${literal(header?.[2] ?? "")}`),
    ]),
  ];
}

/** `customStr` is a `cookie` line, with or without its keyword, or other lines such as `stick on src`. */
export function compileSticky(
  spec: Switch | undefined,
  isTrusted: boolean,
  report: Report,
): { readonly sticky?: string; readonly lines?: readonly Directive[] } {
  if (spec === undefined || spec.enabled === false) return {};
  const at = "rewriteHttp.sticky.customStr";
  const text = validValue(spec.customStr, at, report)?.trim() ?? "";
  if (text === "") return { sticky: COOKIE };
  const complete = /^(?:cookie|stick|stick-table)\s/.test(text) ? text : `cookie ${text}`;
  const lines = parseOrReport("skipped", at, report, () => parseRawLines(complete, "backend", isTrusted));
  return lines === undefined ? { sticky: COOKIE } : { lines };
}

/** As in Edge-LB, omitted flags default to true. */
export function compileHttpOptions({ host, path = {}, request = {}, response = {} }: RewriteDocument): HttpOptions {
  const { fromPath, toPath } = path;
  const rewrite = fromPath ? parseRewrite(fromPath, toPath, request.rewritePath !== false) : undefined;
  const [prefix = "", replaced = ""] = [rewrite?.from, rewrite?.to].map((each) => each?.replace(/\/+$/, ""));
  const rewritesLocation = prefix !== "" && response.rewriteLocation !== false;
  const port = /:\d+$/.exec(host ?? "")?.[0] ?? "";
  const setsHost = host !== undefined && host !== "" && request.setHostHeader !== false;
  return {
    forwarded: {
      for: request.forwardfor !== false,
      port: request.xForwardedPort !== false,
      proto: request.xForwardedProtoHttpsIfTls !== false,
    },
    ...(setsHost && { host: `${withFieldPath("host", () => values.parseHostname(host))}${port}` }),
    ...(rewrite && request.rewritePath !== false && { rewrite }),
    ...(rewritesLocation && { locationBelow: prefix, ...(replaced !== "" && { locationFrom: replaced }) }),
    ...(rewritesLocation && host && { locationHosts: [host.replace(/:\d+$/, "")] }),
  };
}

/** Invalid paths are an error only if they apply to requests, because stored definitions can have unused ones. */
function parseRewrite(fromPath: string, toPath: string | undefined, isRequired: boolean): HttpOptions["rewrite"] {
  const parse = () => ({ from: values.parsePath(fromPath), to: toPath ? values.parsePath(toPath) : "/" });
  return isRequired ? withFieldPath("path", parse) : parseOrReport("note", "path", () => undefined, parse);
}

/** With `/shop/` and `/id`, Edge-LB sends a request for exactly `/shop/` to `/id`, and not to `/id/`. */
export function renderExactRewrite(rewrite: HttpOptions["rewrite"]): Directive[] {
  if (rewrite === undefined || !rewrite.from.endsWith("/") || rewrite.to.endsWith("/")) return [];
  return [directive`http-request replace-path ${word(`^${escapeRegex(rewrite.to)}/$`)} ${literal(rewrite.to)}`];
}

function reportRewriteProblems(
  { host, path, sticky }: RewriteDocument,
  http: HttpOptions | undefined,
  rawLines: readonly Directive[],
  report: Report,
): void {
  if (http === undefined && (host || path?.fromPath || (sticky && sticky.enabled !== false)))
    report("warning", "rewriteHttp", "has no effect on a TCP or TLS backend", "use the protocol HTTP or HTTPS");
  if (path?.toPath && !path.fromPath)
    report("warning", "rewriteHttp.path.toPath", "has no effect without fromPath", "set fromPath, for example to /");
  if (http?.rewrite !== undefined && rawLines.some((line) => / (?:path|url|base)(?:_\w+)? /.test(line))) {
    const remedy = "move rules about the original path to the frontend";
    report("warning", "miscStrs", "these rules see the path after rewriteHttp has changed it", remedy);
  }
}
