import { formatIp, tryParseIp } from "../../lib/address.ts";
import { ShapeError } from "../../lib/shape.ts";
import { type Directive, directive } from "../directive.ts";
import * as values from "../marathon-lb/values.ts";
import type { Backend, Condition, Frontend, FrontendTls, HttpOptions, Rule } from "../pool.ts";
import type { BackendDocument, FrontendDocument, LinkDocument, PoolDocument, RewriteDocument } from "./document.ts";
import { compileMatcher, type Matcher } from "./match.ts";

const COOKIE = "dcos-net-server";
const DEFAULT_PORTS = { HTTP: 80, HTTPS: 443 } as const;
const CHECK = { intervalSeconds: 2, timeoutSeconds: 2, fall: 3 } as const;

export interface CompileOptions {
  /** The TLS configuration for frontends that specify no certificate. */
  readonly tls: FrontendTls;
  /** Resolves a certificate's file name to an absolute path. Returns undefined if it does not exist. */
  readonly certificate: (name: string) => string | undefined;
}

/** A compiled pool definition. Matchers select each backend's servers later. */
export interface CompiledPool {
  readonly frontends: readonly Frontend[];
  readonly backends: readonly { readonly backend: Backend; readonly services: readonly Matcher[] }[];
}

/** Compiles a pool definition. Throws a ShapeError with the path of the invalid field. */
export function compile({ haproxy }: PoolDocument, options: CompileOptions): CompiledPool {
  const backends = haproxy.backends.map((backend, index) =>
    withFieldPath(`haproxy.backends[${index}]`, compileBackend, backend),
  );
  const names = new Set(backends.map(({ backend: { name } }) => name));
  if (names.size < backends.length) throw new ShapeError("haproxy.backends", "two backends have the same name");
  const frontends = haproxy.frontends.map((frontend, index) => {
    const at = `haproxy.frontends[${index}]`;
    const compiled = withFieldPath(at, (each) => compileFrontend(each, options), frontend);
    const missing = [compiled.fallback, ...(compiled.rules ?? []).map(({ backend }) => backend)].find(
      (name) => name !== undefined && !names.has(name),
    );
    if (missing !== undefined) throw new ShapeError(`${at}.linkBackend`, `backend ${missing} is not defined`);
    return compiled;
  });
  const ports = new Set(frontends.map(({ address, port }) => `${address} ${port}`));
  if (ports.size < frontends.length) throw new ShapeError("haproxy.frontends", "two frontends use the same port");
  return { frontends, backends };
}

/** Prefixes validation errors with the field path `at`. */
function withFieldPath<T, R>(at: string, compilePart: (part: T) => R, part: T): R {
  try {
    return compilePart(part);
  } catch (error) {
    if (error instanceof values.BadValue) throw new ShapeError(at, `${error.message}; ${error.remedy}`);
    if (error instanceof ShapeError) throw new ShapeError(`${at}.${error.at}`, error.problem);
    throw error;
  }
}

function compileFrontend(spec: FrontendDocument, options: CompileOptions): Frontend {
  const { protocol, bindAddress = "0.0.0.0", redirectToHttps, linkBackend = {}, miscStrs = [] } = spec;
  rejectRawConfig("miscStrs", miscStrs);
  const isHttp = protocol === "HTTP" || protocol === "HTTPS";
  const port = resolveBindPort(spec);
  const ip = tryParseIp(bindAddress);
  if (ip === undefined) throw new ShapeError("bindAddress", `${JSON.stringify(bindAddress)} is not an IP address`);
  const address = bindAddress === "0.0.0.0" || bindAddress === "::" ? "" : formatIp(ip);
  const { defaultBackend, map = [] } = linkBackend;
  checkLinks(protocol, map);
  const rules = map.map((link, index) => withFieldPath(`linkBackend.map[${index}]`, compileRule, link));
  return {
    name: spec.name ?? `frontend_${bindAddress.replaceAll(":", "_")}_${port}`,
    address,
    port,
    mode: isHttp ? "http" : "tcp",
    by: map.length > 0 ? "rules" : "fallback",
    ...(rules.length > 0 && { rules }),
    ...(defaultBackend !== undefined && { fallback: defaultBackend }),
    ...((protocol === "HTTPS" || protocol === "TLS") && { tls: compileTls(spec, options) }),
    ...(redirectToHttps && { redirectUnless: (redirectToHttps.except ?? []).map(compileRedirectException) }),
    ...(spec.bindModifier && { bindOptions: values.parseBindOptions(spec.bindModifier) }),
  };
}

/** Path rules require HTTP. Hostname rules require HTTP or TLS. */
function checkLinks(protocol: FrontendDocument["protocol"], map: readonly LinkDocument[]): void {
  if (protocol === "TCP" && map.length > 0)
    throw new ShapeError("linkBackend.map", "a TCP frontend cannot route by hostname or path");
  if (protocol === "TLS" && map.some(({ pathBeg, pathEnd, pathReg }) => pathBeg || pathEnd || pathReg)) {
    throw new ShapeError("linkBackend.map", "a TLS frontend cannot route by path; use HTTPS");
  }
}

function resolveBindPort({ bindPort = -1, protocol }: FrontendDocument): number {
  if (bindPort > 0) return bindPort;
  if (bindPort < 0 && (protocol === "HTTP" || protocol === "HTTPS")) return DEFAULT_PORTS[protocol];
  throw new ShapeError("bindPort", "a fixed port is required, because clients must know where to connect");
}

/**
 * `$SECRETS/shop.pem` and `$ENVFILE/…` refer to files in the certificate directory. `$AUTOCERT` selects the default
 * certificates.
 */
function compileTls({ certificates = [] }: FrontendDocument, { tls, certificate }: CompileOptions): FrontendTls {
  const files = certificates
    .filter((name) => name !== "$AUTOCERT")
    .map((path, index) => {
      const name = path.slice(path.lastIndexOf("/") + 1);
      const found = certificate(name) ?? certificate(`${name}.pem`);
      if (found !== undefined) return found;
      const problem = `certificate ${name} not found; save it as a .pem file in the l7_certificates directory`;
      throw new ShapeError(`certificates[${index}]`, problem);
    });
  return files.length === 0 ? tls : { certificates: files };
}

function compileRedirectException({ host, pathBeg }: { readonly host?: string; readonly pathBeg?: string }): Condition {
  return { ...(host && { host: host.toLowerCase() }), ...(pathBeg && { pathBegin: pathBeg }) };
}

function compileRule({ backend, hostEq, hostReg, pathBeg, pathEnd, pathReg }: LinkDocument): Rule {
  for (const [at, pattern] of Object.entries({ hostReg, pathReg })) if (pattern) compilePattern(at, pattern);
  return {
    backend,
    ...(hostEq && { host: hostEq.toLowerCase() }),
    ...(hostReg && { hostPattern: hostReg }),
    ...(pathBeg && { pathBegin: pathBeg }),
    ...(pathEnd && { pathEnd }),
    ...(pathReg && { pathPattern: pathReg }),
  };
}

/** Throws a ShapeError if the regular expression is invalid. */
export function compilePattern(at: string, pattern: string): RegExp {
  try {
    return new RegExp(pattern);
  } catch {
    throw new ShapeError(at, `${JSON.stringify(pattern.slice(0, 80))} is not a valid regular expression`);
  }
}

function compileBackend(spec: BackendDocument): CompiledPool["backends"][number] {
  const { name, protocol, balance, miscStrs = [], rewriteHttp = {}, customCheck = {}, services = [] } = spec;
  rejectRawConfig("miscStrs", miscStrs);
  const isHttp = protocol === "HTTP" || protocol === "HTTPS";
  const matchers = services.map((service, index) => withFieldPath(`services[${index}]`, compileMatcher, service));
  const isChecked = services.some(({ endpoint }) => endpoint?.check?.enabled !== false);
  const path = /(\/\S*)/.exec(customCheck.httpchkMiscStr ?? "")?.[1];
  const check =
    customCheck.httpchk === true ? ({ kind: "http", path: path ?? "/" } as const) : { kind: "tcp" as const };
  return {
    services: matchers,
    backend: {
      name,
      mode: isHttp ? "http" : "tcp",
      balance: compileBalance(balance),
      servers: [],
      ...(isChecked && { check: { ...check, ...CHECK } }),
      ...(isHttp && { http: compileHttpOptions(rewriteHttp) }),
      ...(isHttp && rewriteHttp.sticky && rewriteHttp.sticky.enabled !== false && { sticky: COOKIE }),
      ...((protocol === "HTTPS" || protocol === "TLS") && { serverTls: {} }),
    },
  };
}

function compileBalance(text: string | undefined): Directive {
  return text ? values.parseBalance(text) : directive`roundrobin`;
}

/** As in Edge-LB, omitted flags default to true. */
function compileHttpOptions({
  host,
  path: { fromPath, toPath } = {},
  request = {},
  response = {},
}: RewriteDocument): HttpOptions {
  const rewrites = fromPath !== undefined && fromPath !== "" && request.rewritePath !== false;
  const from = rewrites ? values.parsePath(fromPath) : "";
  const locationPrefix = from.replace(/\/+$/, "");
  return {
    forwarded: {
      for: request.forwardfor !== false,
      port: request.xForwardedPort !== false,
      proto: request.xForwardedProtoHttpsIfTls !== false,
    },
    ...(host && request.setHostHeader !== false && { host: values.parseHostname(host) }),
    ...(rewrites && { rewrite: { from, to: toPath ? values.parsePath(toPath) : "/" } }),
    ...(rewrites && locationPrefix !== "" && response.rewriteLocation !== false && { locationBelow: locationPrefix }),
  };
}

function rejectRawConfig(at: string, lines: readonly string[]): void {
  if (lines.length === 0) return;
  throw new ShapeError(at, "raw HAProxy configuration is not supported; remove this field from the pool definition");
}
