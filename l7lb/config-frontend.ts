import { formatHost } from "../lib/net/endpoint.ts";
import { renderTrustedProxies, renderUntrustedHeaders, unlessForwardedTls } from "./config-forwarding.ts";
import { renderHttpsLookups } from "./config-https.ts";
import {
  hasDecision,
  IS_UNUSUAL,
  REJECT,
  renderFirstStep,
  renderNormalPath,
  renderPathChecks,
} from "./config-request.ts";
import { type Directive, directive, joinDirectives, word } from "./directive.ts";
import { type Forwarding, type HaproxyEnvironment, mapFile } from "./environment.ts";
import type { Condition, Frontend, FrontendTls, Listener, Pool } from "./pool.ts";

export function renderFrontend(frontend: Frontend, pool: Pool, environment: HaproxyEnvironment): Directive[] {
  const { mode, by, fallback, redirectUnless, httpsPort = 443, rules = [], extra = [], backendRules = [] } = frontend;
  const { forwarding } = environment;
  // HAProxy evaluates all request rules before it selects a backend, and warns if the file suggests another order.
  const isSelection = (line: Directive): boolean => /^(?:use_backend|default_backend) /.test(line);
  const rawLines = [...extra, ...backendRules.flatMap(({ lines }) => lines)];
  // A template can switch a TCP service port to HTTP.
  const isHttp = mode === "http" || rawLines.some((line) => line === "mode http");
  const checksRawLines = isHttp && hasDecision(rawLines);
  const listRules = (lines: readonly Directive[], scope?: Directive): Directive[] =>
    lines.flatMap((line) => [
      ...(checksRawLines ? renderPathChecks(line, scope) : []),
      ...(isSelection(line) ? [] : [line]),
    ]);
  const conditionChecks = [...rules, ...(redirectUnless ?? [])].flatMap(renderConditionChecks);
  // Ordinary paths can skip these checks only if nothing follows them. A raw `allow` rule must not skip them.
  const checksLast = conditionChecks.length > 0 && !rawLines.some((line) => line.startsWith("http-request allow"));
  return [
    directive`frontend ${word(proxyName(frontend, pool))}`,
    ...renderBinds(frontend, environment),
    ...(frontend.tls?.revision ? [directive`  # certificates ${word(frontend.tls.revision)}`] : []),
    ...(mode === "http" ? [directive`  mode http`, directive`  option httplog`] : [directive`  mode tcp`]),
    ...(mode === "tcp" ? [directive`  option tcplog`] : []),
    ...renderTrustedProxies(frontend, forwarding),
    ...(isHttp ? [...renderFirstStep(), ...renderUntrustedHeaders(forwarding)] : []),
    ...(frontend.challenges === true ? [renderChallengeRule(environment)] : []),
    ...renderHttpsLookups(frontend, pool, HOSTNAME, environment),
    ...(checksLast ? [] : conditionChecks),
    ...listRules(extra).map(indent),
    ...(redirectUnless === undefined ? [] : renderHttpsRedirect(redirectUnless, httpsPort, forwarding)),
    ...(by === "routes" && backendRules.length === 0 ? renderFastLookup(environment) : []),
    ...(by === "routes" ? renderRouteLookups(environment) : []),
    ...(by === "application" ? renderApplicationLookups(environment) : []),
    // These rules can read the hostname from `txn.host`, and can read or change the backend in `txn.to`.
    ...backendRules.flatMap(({ backend, lines, scope }) => renderBackendRules(backend, listRules(lines, scope))),
    ...(checksLast ? [directive`  http-request allow unless ${IS_UNUSUAL}`, ...conditionChecks] : []),
    ...(fallback === undefined ? [] : [directive`  default_backend ${word(fallback)}`]),
    ...extra.filter(isSelection).map(indent),
    ...backendRules.flatMap(({ backend, lines }) => renderBackendRules(backend, lines.filter(isSelection))),
    ...(by === "routes" || by === "application" ? [USE_ROUTED_BACKEND] : []),
    ...rules.map((rule) => directive`  use_backend ${word(rule.backend)}${renderCondition(rule, mode)}`),
  ];
}

const HOSTNAME = directive`req.hdr(host),host_only,lower,rtrim(.)`;
const USE_ROUTED_BACKEND = directive`  use_backend %[var(txn.to)] if { var(txn.to) -m found }`;

function indent(line: Directive): Directive {
  return directive`  ${line}`;
}

/** Returns a listener's name in HAProxy. HAProxy 3.3 and later reject a frontend that has the name of a backend. */
export function proxyName({ name }: Listener, { backends }: Pick<Pool, "backends">): string {
  return backends.has(name) ? `${name}:frontend` : name;
}

/** The comments identify the owner of the lines if HAProxy rejects one of them. */
function renderBackendRules(backend: string, lines: readonly Directive[]): Directive[] {
  if (lines.length === 0) return [];
  return [directive`  # rules of ${word(backend)}`, ...lines.map(indent), directive`  # end of rules`];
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
    directive`  http-request allow if { var(txn.to) -m found } !${IS_UNUSUAL}`,
  ];
}

/**
 * Routes by the Host header, never by SNI, because browsers reuse one connection for all names in a certificate. Exact
 * names take precedence over wildcards, and wildcards over `*`.
 */
function renderRouteLookups(environment: HaproxyEnvironment): Directive[] {
  return [
    directive`  http-request set-var(txn.host) ${HOSTNAME}`,
    directive`  http-request set-var(txn.wild) var(txn.host),map_end(${word(mapFile(environment, "wildcards"))})`,
    ...renderPathLookups([directive`var(txn.host)`, directive`var(txn.wild)`, directive`str(*)`], environment),
  ];
}

/** In the route maps, `@` and the hexadecimal ID take the place of a hostname. */
function renderApplicationLookups(environment: HaproxyEnvironment): Directive[] {
  const id = directive`req.hdr(x-marathon-app-id),lower`;
  return [
    directive`  http-request set-var(txn.to) ${id},map(${word(mapFile(environment, "applications"))})`,
    directive`  http-request set-var(txn.id) ${id},hex,lower unless { var(txn.to) -m found }`,
    ...renderPathLookups([directive`str(@),concat(,txn.id)`], environment),
  ];
}

/** Stores the first match among `hosts` in `txn.to`. Rejects the request if its normal form selects another backend. */
function renderPathLookups(hosts: readonly Directive[], environment: HaproxyEnvironment): Directive[] {
  const maps = [
    directive`lower,map_beg(${word(mapFile(environment, "loose"))})`,
    directive`map_beg(${word(mapFile(environment, "routes"))})`,
  ];
  const lookUp = (path: Directive, result: Directive, condition: Directive): Directive[] =>
    hosts.flatMap((host) =>
      maps.map(
        (map) =>
          directive`  http-request set-var(${result}) ${host},concat(,${path}),${map} if ${condition}!{ var(${result}) -m found }`,
      ),
    );
  return [
    directive`  http-request set-var(txn.path) path`,
    ...lookUp(directive`txn.path`, directive`txn.to`, directive``),
    ...renderNormalPath(),
    ...[directive`txn.normal`, directive`txn.url`].flatMap((form) => [
      ...lookUp(form, directive`${form}_to`, directive`{ var(${form}) -m found } `),
      directive`  ${REJECT} if { var(${form}_to) -m found } !{ var(txn.to),strcmp(${form}_to) eq 0 }`,
    ]),
  ];
}

/**
 * Renders the rule that answers ACME challenges. It precedes all routing and access rules, so that ACME validation
 * requests are never redirected.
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

/** A condition's path matters only for its hostnames. */
function renderConditionChecks(condition: Condition): Directive[] {
  const scope = joinDirectives(listHostTests(condition, "http"));
  return listPathTests(condition).flatMap((test) => renderPathChecks(test, scope).map(indent));
}

/** Renders an `if` clause that requires every part of the condition. Returns empty text for an empty condition. */
function renderCondition(condition: Condition, mode: Frontend["mode"]): Directive {
  const parts = [...listHostTests(condition, mode), ...listPathTests(condition)];
  return parts.length === 0 ? directive`` : directive` if ${joinDirectives(parts)}`;
}

function listHostTests({ host, hostPattern }: Condition, mode: Frontend["mode"]): Directive[] {
  const name = mode === "http" ? HOSTNAME : directive`ssl_fc_sni,lower`;
  return [
    ...(host === undefined ? [] : [directive`{ ${name} -m str -- ${word(host)} }`]),
    ...(hostPattern === undefined ? [] : [directive`{ ${name} -m reg -- ${word(hostPattern)} }`]),
  ];
}

function listPathTests({ path, pathBegin, pathEnd, pathPattern }: Condition): Directive[] {
  return [
    ...(path === undefined ? [] : [directive`{ path -m str -- ${word(path)} }`]),
    ...(pathBegin === undefined ? [] : [directive`{ path -m beg -- ${word(pathBegin)} }`]),
    ...(pathEnd === undefined ? [] : [directive`{ path -m end -- ${word(pathEnd)} }`]),
    ...(pathPattern === undefined ? [] : [directive`{ path -m reg -- ${word(pathPattern)} }`]),
  ];
}
