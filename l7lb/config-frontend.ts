import { formatHost } from "../lib/endpoint.ts";
import { renderTrustedProxies, unlessForwardedTls } from "./config-forwarding.ts";
import { type Directive, directive, joinDirectives, word } from "./directive.ts";
import { type Forwarding, type HaproxyEnvironment, mapFile } from "./environment.ts";
import type { Condition, Frontend, FrontendTls, Listener, Pool } from "./pool.ts";

export function renderFrontend(frontend: Frontend, pool: Pool, environment: HaproxyEnvironment): Directive[] {
  const { mode, by, fallback, redirectUnless, httpsPort = 443, rules = [], extra = [], backendRules = [] } = frontend;
  const { forwarding } = environment;
  // HAProxy evaluates all request rules before it selects a backend, and warns if the file suggests another order.
  const isSelection = (line: Directive): boolean => /^(?:use_backend|default_backend) /.test(line);
  const isRule = (line: Directive): boolean => !isSelection(line);
  const renderExtra = (matches: typeof isRule): Directive[] =>
    extra.filter(matches).map((line) => directive`  ${line}`);
  const renderOwned = (matches: typeof isRule): Directive[] =>
    backendRules.flatMap(({ backend, lines }) => renderBackendRules(backend, lines.filter(matches)));
  return [
    directive`frontend ${word(proxyName(frontend, pool, environment))}`,
    ...renderBinds(frontend, environment),
    ...(frontend.tls?.revision ? [directive`  # certificates ${word(frontend.tls.revision)}`] : []),
    ...(mode === "http" ? [directive`  mode http`, directive`  option httplog`] : [directive`  mode tcp`]),
    ...(mode === "tcp" ? [directive`  option tcplog`] : []),
    ...renderTrustedProxies(frontend, forwarding),
    ...(frontend.challenges === true ? [renderChallengeRule(environment)] : []),
    ...renderExtra(isRule),
    ...(redirectUnless === undefined ? [] : renderHttpsRedirect(redirectUnless, httpsPort, forwarding)),
    ...(by === "routes" && backendRules.length === 0 ? renderFastLookup(environment) : []),
    ...(by === "routes" ? renderRouteLookups(environment) : []),
    ...(by === "application" ? [renderApplicationLookup(environment)] : []),
    // These rules can read the hostname from `txn.host`, and can read or change the backend in `txn.to`.
    ...renderOwned(isRule),
    ...(fallback === undefined ? [] : [directive`  default_backend ${word(fallback)}`]),
    ...renderExtra(isSelection),
    ...renderOwned(isSelection),
    ...(by === "routes" || by === "application" ? [USE_ROUTED_BACKEND] : []),
    ...rules.map((rule) => directive`  use_backend ${word(rule.backend)}${renderCondition(rule, mode)}`),
  ];
}

const USE_ROUTED_BACKEND = directive`  use_backend %[var(txn.to)] if { var(txn.to) -m found }`;

/** Returns a listener's name in HAProxy. HAProxy 3.3 and later reject a frontend that has the name of a backend. */
export function proxyName(
  { name }: Listener,
  { backends }: Pick<Pool, "backends">,
  environment?: HaproxyEnvironment,
): string {
  return backends.has(name) && !environment?.sharesProxyNames?.() ? `${name}:frontend` : name;
}

/** The comments identify the owner of the lines if HAProxy rejects one of them. */
function renderBackendRules(backend: string, lines: readonly Directive[]): Directive[] {
  if (lines.length === 0) return [];
  return [
    directive`  # rules of ${word(backend)}`,
    ...lines.map((line) => directive`  ${line}`),
    directive`  # end of rules`,
  ];
}

/**
 * Binds to IPv6 only if the host supports it. Uses one socket per family, because a dual-stack socket reports IPv4
 * clients with IPv4-mapped addresses.
 */
export function renderBinds(
  { address, port, mode, tls, bindOptions }: Listener & Partial<Frontend>,
  { ipv6 }: HaproxyEnvironment,
): Directive[] {
  const wildcardBinds = [directive`*:${port}`, ...(ipv6 ? [directive`:::${port} v6only`] : [])];
  const addressBind = directive`${word(formatHost(address))}:${port}`;
  const options = [
    ...(tls === undefined ? [] : [renderTlsOptions(tls, mode === "http")]),
    ...(bindOptions === undefined ? [] : [bindOptions]),
  ];
  return (address === "" ? wildcardBinds : [addressBind]).map(
    (at) => directive`  bind ${joinDirectives([at, ...options])}`,
  );
}

function renderTlsOptions(
  { certificates = [], list, clientAuthorities: clients }: FrontendTls,
  isHttp: boolean,
): Directive {
  const files = certificates.map((path) => directive`crt ${word(path)}`);
  const all = list === undefined ? files : [...files, directive`crt-list ${word(list)}`];
  const verify = clients === undefined ? directive`` : directive` ca-file ${word(clients)} verify optional`;
  // A TCP frontend does not translate HTTP/2, so it must not offer it.
  const alpn = isHttp ? directive` alpn h2,http/1.1` : directive``;
  return directive`ssl ${joinDirectives(all)}${alpn}${verify}`;
}

/**
 * Handles the common case, a lowercase exact hostname without a port, with one lookup. `allow` skips only the remaining
 * rules of the frontend, so no access rule may follow.
 */
function renderFastLookup(environment: HaproxyEnvironment): Directive[] {
  return [
    directive`  http-request set-var(txn.to) base,map_beg(${word(mapFile(environment, "routes"))})`,
    directive`  http-request allow if { var(txn.to) -m found }`,
  ];
}

/**
 * Routes by the Host header, never by SNI, because browsers reuse one connection for all names in a certificate. Exact
 * names take precedence over wildcards, and wildcards over `*`.
 */
function renderRouteLookups(environment: HaproxyEnvironment): Directive[] {
  const file = (name: Parameters<typeof mapFile>[1]) => word(mapFile(environment, name));
  const lookup = (host: Directive, ignoreCase: boolean, condition: Directive): Directive => {
    const key = ignoreCase ? directive`${host},concat(,txn.path),lower` : directive`${host},concat(,txn.path)`;
    return directive`  http-request set-var(txn.to) ${key},map_beg(${file(ignoreCase ? "loose" : "routes")})${condition}`;
  };
  const ifUnrouted = directive` if !{ var(txn.to) -m found }`;
  const ifWildcardUnrouted = directive` if { var(txn.wild) -m found } !{ var(txn.to) -m found }`;
  return [
    directive`  http-request set-var(txn.host) req.hdr(host),host_only,lower,rtrim(.)`,
    directive`  http-request set-var(txn.path) path`,
    lookup(directive`var(txn.host)`, true, directive``),
    lookup(directive`var(txn.host)`, false, ifUnrouted),
    directive`  http-request set-var(txn.wild) var(txn.host),map_end(${file("wildcards")})${ifUnrouted}`,
    lookup(directive`var(txn.wild)`, true, ifWildcardUnrouted),
    lookup(directive`var(txn.wild)`, false, ifWildcardUnrouted),
    lookup(directive`str(*)`, true, ifUnrouted),
    lookup(directive`str(*)`, false, ifUnrouted),
  ];
}

function renderApplicationLookup(environment: HaproxyEnvironment): Directive {
  const key = directive`req.hdr(x-marathon-app-id),lower,map(${word(mapFile(environment, "applications"))})`;
  return directive`  http-request set-var(txn.to) ${key}`;
}

/**
 * Renders the rule that answers ACME challenges. It must be the first rule, so that ACME validation requests are never
 * redirected.
 */
function renderChallengeRule(environment: HaproxyEnvironment): Directive {
  const answer = directive`path,map(${word(mapFile(environment, "challenges"))})`;
  const isChallenge = directive`{ path_beg /.well-known/acme-challenge/ } { ${answer} -m found }`;
  return directive`  http-request return status 200 content-type text/plain lf-string %[${answer}] if ${isChallenge}`;
}

function renderHttpsRedirect(
  except: readonly Condition[],
  port: number,
  forwarding: Forwarding | undefined,
): Directive[] {
  const to = directive`https://%[req.hdr(host),host_only]${port === 443 ? directive`` : directive`:${port}`}%[pathq]`;
  return [
    ...except.map(
      (condition) => directive`  http-request set-var(txn.plain) bool(true)${renderCondition(condition, "http")}`,
    ),
    directive`  http-request redirect location ${to} code 301 if !{ var(txn.plain) -m bool }${unlessForwardedTls(forwarding)}`,
  ];
}

/** Renders an `if` clause that requires every part of the condition. Returns empty text for an empty condition. */
function renderCondition(condition: Condition, mode: Frontend["mode"]): Directive {
  const { host, hostPattern, path, pathBegin, pathEnd, pathPattern } = condition;
  const name = mode === "http" ? directive`req.hdr(host),host_only,lower` : directive`ssl_fc_sni,lower`;
  const parts = [
    ...(host === undefined ? [] : [directive`{ ${name} -m str -- ${word(host)} }`]),
    ...(hostPattern === undefined ? [] : [directive`{ ${name} -m reg -- ${word(hostPattern)} }`]),
    ...(path === undefined ? [] : [directive`{ path -m str -- ${word(path)} }`]),
    ...(pathBegin === undefined ? [] : [directive`{ path -m beg -- ${word(pathBegin)} }`]),
    ...(pathEnd === undefined ? [] : [directive`{ path -m end -- ${word(pathEnd)} }`]),
    ...(pathPattern === undefined ? [] : [directive`{ path -m reg -- ${word(pathPattern)} }`]),
  ];
  return parts.length === 0 ? directive`` : directive` if ${joinDirectives(parts)}`;
}
