import { type Directive, directive, joinDirectives, literal, word } from "./directive.ts";
import type { Backend, Check, HttpOptions } from "./pool.ts";

/** The number of IPv6 prefixes that fit in one ACL line. HAProxy limits lines to 64 words and 2048 bytes. */
const PREFIXES_PER_LINE = 40;

/** Renders a backend section without its servers. */
export function renderBackend(backend: Backend): Directive[] {
  const { name, mode, balance, check, http, http2, sticky, serverTls, allowed = [], extra = [] } = backend;
  return [
    directive`backend ${word(name)}`,
    mode === "http" ? directive`  mode http` : directive`  mode tcp`,
    directive`  balance ${balance}`,
    ...renderAllowList(allowed, mode),
    ...(http === undefined || mode === "tcp" ? [] : renderHttpOptions(http, name)),
    ...(sticky === undefined || mode === "tcp" ? [] : renderStickyCookie(sticky)),
    ...(check === undefined ? [] : renderHealthCheck(check)),
    ...(serverTls === undefined ? [] : [renderServerTls(serverTls)]),
    // HTTP/2 streams can be idle for a long time.
    ...(http2 === true ? [directive`  default-server proto h2`, directive`  timeout server 1h`] : []),
    ...extra.map((line) => directive`  ${line}`),
  ];
}

/** Renders the `userlist` section for a backend with basic authentication. */
export function renderUserList({ name, http }: Backend): Directive[] {
  if (http?.auth === undefined) return [];
  const { user, hash } = http.auth;
  return [directive`userlist ${word(name)}`, directive`  user ${word(user)} password ${word(hash)}`];
}

function renderAllowList(allowed: readonly string[], mode: Backend["mode"]): Directive[] {
  if (allowed.length === 0) return [];
  const lines: Directive[] = [];
  for (let index = 0; index < allowed.length; index += PREFIXES_PER_LINE) {
    const batch = allowed.slice(index, index + PREFIXES_PER_LINE).map((prefix) => directive`${word(prefix)}`);
    lines.push(directive`  acl allowed src ${joinDirectives(batch)}`);
  }
  const refuse = mode === "http" ? directive`http-request deny` : directive`tcp-request content reject`;
  return [...lines, directive`  ${refuse} unless allowed`];
}

/** Order matters: HAProxy evaluates rules in sequence, and a denied request must not reach later rules. */
function renderHttpOptions(http: HttpOptions, name: string): Directive[] {
  const { forwarded, auth, host, hstsSeconds, rootRedirect, rewrite, locationBelow } = http;
  const lines: Directive[] = [
    // A terminating task rejects requests on reused connections and may drop a request that it just accepted. Avoid
    // reuse, and retry on another task if the request is safe to repeat.
    directive`  option http-server-close`,
    directive`  retry-on conn-failure empty-response`,
    directive`  http-request disable-l7-retry unless METH_GET || METH_OPTIONS`,
  ];
  if (http.redirectToHttps === true) {
    const to = directive`https://%[req.hdr(host),host_only]%[pathq]`;
    lines.push(directive`  http-request redirect location ${to} code 301 if { fe_name http } !{ ssl_fc }`);
  }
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
  if (forwarded.for) lines.push(directive`  option forwardfor`);
  if (forwarded.port) lines.push(directive`  http-request set-header X-Forwarded-Port %[dst_port]`);
  if (forwarded.proto) {
    // Never trust an X-Forwarded-Proto header that the client sent.
    lines.push(directive`  http-request del-header X-Forwarded-Proto`);
    lines.push(directive`  http-request set-header X-Forwarded-Proto https if { ssl_fc }`);
  }
  if (host !== undefined) lines.push(directive`  http-request set-header Host ${literal(host)}`);
  if (rewrite !== undefined) lines.push(renderPathRewrite(rewrite));
  if (locationBelow !== undefined) {
    const pattern = word("^(?:https?://[^/]+)?(/.*)$");
    lines.push(directive`  http-response replace-header Location ${pattern} ${literal(`${locationBelow}\\1`)}`);
  }
  if (hstsSeconds !== undefined) {
    const age = directive`max-age=${hstsSeconds}`;
    lines.push(directive`  http-response set-header Strict-Transport-Security ${age} if { ssl_fc }`);
  }
  return lines;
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

function renderHealthCheck({ kind, path, intervalSeconds, timeoutSeconds, fall, port }: Check): Directive[] {
  // Check new and failed servers frequently, so that they receive traffic as soon as they are ready.
  const timing = directive`inter ${intervalSeconds}s fastinter 1s downinter 500ms fall ${fall} rise 1`;
  const server = directive`  default-server check ${timing}`;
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
