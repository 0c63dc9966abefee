import { renderForwardedHeaders, renderSourceAcl, renderTlsCondition } from "./config-forwarding.ts";
import { renderPlaintextRules } from "./config-https.ts";
import { hasDecision, IS_UNRESOLVABLE, MARK_UNUSUAL, REJECT, renderPathChecks } from "./config-request.ts";
import { renderTimeouts, type TimeoutDefaults } from "./config-timeouts.ts";
import { type Directive, directive, literal, word } from "./directive.ts";
import type { Forwarding, HaproxyEnvironment } from "./environment.ts";
import type { Backend, Check, HttpOptions } from "./pool.ts";

/**
 * HAProxy notices a newly enabled server only at the next scheduled check, so a longer interval would keep new tasks
 * idle.
 */
const MAX_CHECK_INTERVAL_S = 5;

/** Renders a backend section without its servers. */
export function renderBackend(
  backend: Backend,
  { forwarding }: Pick<HaproxyEnvironment, "forwarding"> = {},
  timeouts: TimeoutDefaults = {},
): Directive[] {
  const {
    name,
    mode,
    balance,
    check,
    http,
    http2,
    sticky,
    serverTls,
    allowed = [],
    extra = [],
  } = withPathChecks(backend);
  const lines = [
    directive`backend ${word(name)}`,
    mode === "http" ? directive`  mode http` : directive`  mode tcp`,
    directive`  balance ${balance}`,
    ...renderAllowList(allowed, mode),
    ...renderTimeouts(backend, timeouts),
    ...(http === undefined || mode === "tcp" ? [] : renderHttpOptions(http, name, forwarding)),
    ...(sticky === undefined || mode === "tcp" ? [] : renderStickyCookie(sticky)),
    ...(check === undefined ? [] : renderHealthCheck(check)),
    ...(serverTls === undefined ? [] : [renderServerTls(serverTls)]),
    ...(http2 === true ? [directive`  default-server proto h2`] : []),
    ...extra.map((line) => directive`  ${line}`),
  ];
  return [...lines, ...renderDynamicBalance(lines.join("\n"))];
}

/** Checks the path before each raw line that tests it, because earlier lines can rewrite the path. */
function withPathChecks(backend: Backend): Backend {
  const { http, extra = [] } = backend;
  const rules = http?.rules ?? [];
  if (http === undefined || !hasDecision([...rules, ...extra])) return backend;
  const addChecks = (lines: readonly Directive[]): readonly Directive[] => {
    const checked = lines.flatMap((line) => [...renderPathChecks(line), line]);
    // The request may come from a TCP frontend, which does not mark it.
    return checked.length === lines.length ? lines : [MARK_UNUSUAL, ...checked];
  };
  return { ...backend, http: { ...http, rules: addChecks(rules) }, extra: addChecks(extra) };
}

/** Returns true if a rewrite places requests below a directory, which `..` would leave. */
export function confinesPath({ rewrite }: HttpOptions): boolean {
  return rewrite !== undefined && rewrite.to !== "/";
}

/** With a static algorithm, HAProxy refuses to change weights at runtime. Overrides it with its dynamic equivalent. */
function renderDynamicBalance(section: string): Directive[] {
  const findLast = (pattern: RegExp): string | undefined => [...section.matchAll(pattern)].at(-1)?.[1];
  const algorithm = findLast(/^ {2}balance ([\w-]+)/gm) ?? "";
  if (algorithm === "static-rr") return [directive`  balance roundrobin`];
  const isHashed = /^(?:source|uri|url_param|hdr|rdp-cookie|hash)$/.test(algorithm);
  return isHashed && findLast(/^ {2}hash-type (\S+)/gm) !== "consistent" ? [directive`  hash-type consistent`] : [];
}

/** Renders the `userlist` section for a backend with basic authentication. */
export function renderUserList({ name, http }: Backend): Directive[] {
  if (http?.auth === undefined) return [];
  const { user, hash, users = [directive`user ${word(user)} password ${word(hash)}`] } = http.auth;
  return [directive`userlist ${word(name)}`, ...users.map((line) => directive`  ${line}`)];
}

function renderAllowList(allowed: readonly string[], mode: Backend["mode"]): Directive[] {
  if (allowed.length === 0) return [];
  const refuse = mode === "http" ? directive`http-request deny` : directive`tcp-request content reject`;
  return [...renderSourceAcl("allowed", allowed), directive`  ${refuse} unless allowed`];
}

/** Order matters: HAProxy evaluates rules in sequence, and a denied request must not reach later rules. */
function renderHttpOptions(http: HttpOptions, name: string, forwarding: Forwarding | undefined): Directive[] {
  const { forwarded, auth, host, hstsSeconds, rootRedirect, rewrite, locationBelow } = http;
  const lines: Directive[] = [
    // A terminating task rejects requests on reused connections and may drop a request that it just accepted. Avoid
    // reuse, and retry on another task if the request is safe to repeat.
    directive`  option http-server-close`,
    directive`  retry-on conn-failure empty-response`,
    directive`  http-request disable-l7-retry unless METH_GET || METH_OPTIONS`,
    ...renderPlaintextRules(http, forwarding),
  ];
  if (http.clientCertificate === true) {
    lines.push(directive`  http-request deny unless { ssl_c_used } { ssl_c_verify 0 }`);
    lines.push(directive`  http-request set-header X-SSL-Client-DN %[ssl_c_s_dn]`);
  }
  if (http.rateLimit !== undefined) {
    lines.push(
      directive`  stick-table type ipv6 size 100k expire 10s store http_req_rate(10s)`,
      directive`  http-request track-sc0 src`,
      directive`  http-request deny deny_status 429 if { sc_http_req_rate(0) gt ${10 * http.rateLimit} }`,
    );
  }
  if (http.compress === true) {
    lines.push(
      directive`  compression algo gzip`,
      directive`  compression type text/html text/plain text/css application/javascript application/json image/svg+xml`,
    );
  }
  if (auth !== undefined) {
    lines.push(directive`  http-request auth realm ${literal(auth.realm)} unless { http_auth(${word(name)}) }`);
  }
  if (rootRedirect !== undefined) {
    lines.push(directive`  http-request redirect location ${literal(rootRedirect)} code 301 if { path / }`);
  }
  lines.push(...renderForwardedHeaders(forwarded, forwarding));
  lines.push(...(http.rules ?? []).map((line) => directive`  ${line}`));
  if (locationBelow !== undefined) lines.push(...renderLocationRewrite(locationBelow, http));
  if (host !== undefined) lines.push(directive`  http-request set-header Host ${literal(host)}`);
  if (confinesPath(http)) lines.push(directive`  ${REJECT} if ${IS_UNRESOLVABLE}`);
  if (rewrite !== undefined) lines.push(renderPathRewrite(rewrite));
  if (hstsSeconds !== undefined) {
    const age = directive`max-age=${hstsSeconds}`;
    const condition = http.hstsAlways === true ? directive`` : directive` if ${renderTlsCondition(forwarding)}`;
    lines.push(directive`  http-response set-header Strict-Transport-Security ${age}${condition}`);
  }
  return lines;
}

/** Adds a path prefix to the application's own redirects. Rewriting other redirects would break single sign-on. */
function renderLocationRewrite(prefix: string, { host, locationFrom, locationHosts = [] }: HttpOptions): Directive[] {
  const names = new Set([...locationHosts, ...(host === undefined ? [] : [host.replace(/:\d+$/, "")])]);
  const path = locationFrom === undefined ? "(/.*)" : `${escapeRegex(locationFrom)}([/?].*)?`;
  const pattern = word(`^(?:(?:https?:)?//[^/]+)?${path}$`);
  return [
    directive`  http-request set-var(txn.site) req.hdr(host),host_only,lower`,
    directive`  http-response set-var(txn.server) bc_dst`,
    directive`  http-response set-var(txn.redirect) res.fhdr(location),field(3,/),host_only,lower`,
    directive`  acl own_redirect res.fhdr(location) -m reg ${word("^/(?:[^/]|$)")}`,
    directive`  acl own_redirect var(txn.redirect),strcmp(txn.site) eq 0`,
    directive`  acl own_redirect var(txn.redirect),strcmp(txn.server) eq 0`,
    ...[...names].map((name) => directive`  acl own_redirect var(txn.redirect) -m str -i -- ${word(name)}`),
    directive`  http-response replace-header Location ${pattern} ${literal(`${prefix}\\1`)} if own_redirect`,
  ];
}

/**
 * Replaces a path prefix. For example, with `from` = `/shop` and `to` = `/`, `/shop/cart` becomes `/cart` and `/shop`
 * becomes `/`. `/shopping` is unchanged.
 */
function renderPathRewrite({ from, to }: { readonly from: string; readonly to: string }): Directive {
  const [old, target] = [from.replace(/\/+$/, ""), to.replace(/\/+$/, "")];
  const [pattern, result] = from.endsWith("/")
    ? [`^${escapeRegex(old)}/(.*)$`, `${to.endsWith("/") ? to : `${to}/`}\\1`]
    : target === ""
      ? [`^${escapeRegex(old)}(?:/+(.*))?$`, "/\\1"]
      : [`^${escapeRegex(old)}(/.*)?$`, `${target}\\1`];
  return directive`  http-request replace-path ${word(pattern)} ${literal(result)}`;
}

/**
 * HAProxy derives the cookie value from the server address, so all load balancers use the same value for a server,
 * regardless of its slot.
 */
function renderStickyCookie(cookie: string): Directive[] {
  return [
    directive`  dynamic-cookie-key dcos-net`,
    directive`  cookie ${word(cookie)} insert indirect nocache httponly dynamic`,
  ];
}

/** Failed servers are checked frequently, so that they receive traffic as soon as they are ready. */
function renderCheckTiming({ intervalSeconds, fall }: Check): Directive {
  const interval = Math.min(intervalSeconds, MAX_CHECK_INTERVAL_S);
  // Scale the failure count with the interval, so that a server can fail for as long as its definition allows.
  const failures = 1 + Math.ceil(((fall - 1) * intervalSeconds) / interval);
  const timing = directive`inter ${interval}s downinter 500ms fall ${failures} rise 1`;
  // If client connections fail too, the next failed check is enough.
  return directive`${timing} observe layer4 error-limit 3 on-error sudden-death`;
}

function renderHealthCheck(check: Check): Directive[] {
  const { kind, path, timeoutSeconds, port } = check;
  const server = directive`  default-server check ${renderCheckTiming(check)}`;
  return [
    ...(kind === "http" ? [directive`  option httpchk GET ${word(path ?? "/")}`] : []),
    directive`  timeout check ${timeoutSeconds}s`,
    port === undefined ? server : directive`${server} port ${port}`,
  ];
}

function renderServerTls({ authorities, name }: NonNullable<Backend["serverTls"]>): Directive {
  if (authorities === undefined) return directive`  default-server ssl verify none`;
  const line = directive`  default-server ssl verify required ca-file ${word(authorities)}`;
  return name === undefined ? line : directive`${line} sni str(${word(name)}) verifyhost ${word(name)}`;
}

/** Escapes text for a literal match in a regular expression. */
export function escapeRegex(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|/-]/g, (character) =>
    character === "/" || character === "-" ? character : `\\${character}`,
  );
}
