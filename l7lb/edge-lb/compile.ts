import { formatIp, tryParseIp } from "../../lib/address.ts";
import { ShapeError } from "../../lib/shape.ts";
import { type Directive, directive } from "../directive.ts";
import * as values from "../marathon-lb/values.ts";
import type { Backend, Condition, Frontend, FrontendTls, HttpOptions, Rule } from "../pool.ts";
import type { BackendDocument, FrontendDocument, LinkDocument, PoolDocument, RewriteDocument } from "./document.ts";
import { type Matcher, matcherOf } from "./match.ts";

const COOKIE = "dcos-net-server";
const TYPICAL_PORTS = { HTTP: 80, HTTPS: 443 } as const;
const CHECK = { intervalSeconds: 2, timeoutSeconds: 2, fall: 3 } as const;

export interface CompileOptions {
  /** Of frontends that name no certificate of their own. */
  readonly tls: FrontendTls;
  /** Absolute path of a certificate by its file name; undefined when there is none. */
  readonly certificate: (name: string) => string | undefined;
}

/** A pool document without its servers, and who they are. */
export interface Compiled {
  readonly frontends: readonly Frontend[];
  readonly backends: readonly { readonly backend: Backend; readonly services: readonly Matcher[] }[];
}

/** Makes a pool of a document. Throws a ShapeError that names the place of what can't be served. */
export function compile({ haproxy }: PoolDocument, options: CompileOptions): Compiled {
  const backends = haproxy.backends.map((backend, index) => within(`haproxy.backends[${index}]`, backendOf, backend));
  const names = new Set(backends.map(({ backend: { name } }) => name));
  if (names.size < backends.length) throw new ShapeError("haproxy.backends", "two have one name");
  const frontends = haproxy.frontends.map((frontend, index) => {
    const at = `haproxy.frontends[${index}]`;
    const made = within(at, (each) => frontendOf(each, options), frontend);
    const missing = [made.fallback, ...(made.rules ?? []).map(({ backend }) => backend)].find(
      (name) => name !== undefined && !names.has(name),
    );
    if (missing !== undefined) throw new ShapeError(`${at}.linkBackend`, `there is no backend ${missing}`);
    return made;
  });
  const ports = new Set(frontends.map(({ address, port }) => `${address} ${port}`));
  if (ports.size < frontends.length) throw new ShapeError("haproxy.frontends", "two have one port");
  return { frontends, backends };
}

/** Puts the place before what is wrong with a part. */
function within<T, R>(at: string, make: (part: T) => R, part: T): R {
  try {
    return make(part);
  } catch (error) {
    if (error instanceof values.BadValue) throw new ShapeError(at, `${error.message}; ${error.remedy}`);
    if (error instanceof ShapeError) throw new ShapeError(`${at}.${error.at}`, error.problem);
    throw error;
  }
}

function frontendOf(said: FrontendDocument, options: CompileOptions): Frontend {
  const { protocol, bindAddress = "0.0.0.0", redirectToHttps, linkBackend = {}, miscStrs = [] } = said;
  refuseText("miscStrs", miscStrs);
  const isHttp = protocol === "HTTP" || protocol === "HTTPS";
  const port = portOf(said);
  const ip = tryParseIp(bindAddress);
  if (ip === undefined) throw new ShapeError("bindAddress", `${JSON.stringify(bindAddress)} is no IP address`);
  const address = bindAddress === "0.0.0.0" || bindAddress === "::" ? "" : formatIp(ip);
  const { defaultBackend, map = [] } = linkBackend;
  checkLinks(protocol, map);
  const rules = map.map((link, index) => within(`linkBackend.map[${index}]`, ruleOf, link));
  return {
    name: said.name ?? `frontend_${bindAddress.replaceAll(":", "_")}_${port}`,
    address,
    port,
    mode: isHttp ? "http" : "tcp",
    by: map.length > 0 ? "rules" : "fallback",
    ...(rules.length > 0 && { rules }),
    ...(defaultBackend !== undefined && { fallback: defaultBackend }),
    ...((protocol === "HTTPS" || protocol === "TLS") && { tls: tlsOf(said, options) }),
    ...(redirectToHttps && { redirectUnless: (redirectToHttps.except ?? []).map(exceptionOf) }),
    ...(said.bindModifier && { bindOptions: values.bindOptions(said.bindModifier) }),
  };
}

/** Without HTTP a client names no path, and a host only by TLS. */
function checkLinks(protocol: FrontendDocument["protocol"], map: readonly LinkDocument[]): void {
  if (protocol === "TCP" && map.length > 0) throw new ShapeError("linkBackend.map", "TCP has no host names and paths");
  if (protocol === "TLS" && map.some(({ pathBeg, pathEnd, pathReg }) => pathBeg || pathEnd || pathReg)) {
    throw new ShapeError("linkBackend.map", "TLS has no paths; HTTPS has");
  }
}

function portOf({ bindPort = -1, protocol }: FrontendDocument): number {
  if (bindPort > 0) return bindPort;
  if (bindPort < 0 && (protocol === "HTTP" || protocol === "HTTPS")) return TYPICAL_PORTS[protocol];
  throw new ShapeError("bindPort", "is missing: ports aren't chosen for you, since clients must know them");
}

/** `$SECRETS/shop.pem` and `$ENVFILE/…` are files of the folder of certificates; `$AUTOCERT` is what HTTPS has
 *  anyway. */
function tlsOf({ certificates = [] }: FrontendDocument, { tls, certificate }: CompileOptions): FrontendTls {
  const files = certificates
    .filter((name) => name !== "$AUTOCERT")
    .map((path, index) => {
      const name = path.slice(path.lastIndexOf("/") + 1);
      const found = certificate(name) ?? certificate(`${name}.pem`);
      if (found !== undefined) return found;
      const problem = `there is no certificate ${name}; put it into the folder l7_certificates, with the ending .pem`;
      throw new ShapeError(`certificates[${index}]`, problem);
    });
  return files.length === 0 ? tls : { certificates: files };
}

function exceptionOf({ host, pathBeg }: { readonly host?: string; readonly pathBeg?: string }): Condition {
  return { ...(host && { host: host.toLowerCase() }), ...(pathBeg && { pathBegin: pathBeg }) };
}

function ruleOf({ backend, hostEq, hostReg, pathBeg, pathEnd, pathReg }: LinkDocument): Rule {
  for (const [at, pattern] of Object.entries({ hostReg, pathReg })) if (pattern) patternOf(at, pattern);
  return {
    backend,
    ...(hostEq && { host: hostEq.toLowerCase() }),
    ...(hostReg && { hostPattern: hostReg }),
    ...(pathBeg && { pathBegin: pathBeg }),
    ...(pathEnd && { pathEnd }),
    ...(pathReg && { pathPattern: pathReg }),
  };
}

/** Throws a ShapeError for what isn't a regular expression. */
export function patternOf(at: string, pattern: string): RegExp {
  try {
    return new RegExp(pattern);
  } catch {
    throw new ShapeError(at, `${JSON.stringify(pattern.slice(0, 80))} is no regular expression`);
  }
}

function backendOf(said: BackendDocument): Compiled["backends"][number] {
  const { name, protocol, balance, miscStrs = [], rewriteHttp = {}, customCheck = {}, services = [] } = said;
  refuseText("miscStrs", miscStrs);
  const isHttp = protocol === "HTTP" || protocol === "HTTPS";
  const matchers = services.map((service, index) => within(`services[${index}]`, matcherOf, service));
  const isChecked = services.some(({ endpoint }) => endpoint?.check?.enabled !== false);
  const path = /(\/\S*)/.exec(customCheck.httpchkMiscStr ?? "")?.[1];
  const check =
    customCheck.httpchk === true ? ({ kind: "http", path: path ?? "/" } as const) : { kind: "tcp" as const };
  return {
    services: matchers,
    backend: {
      name,
      mode: isHttp ? "http" : "tcp",
      balance: balanceOf(balance),
      servers: [],
      ...(isChecked && { check: { ...check, ...CHECK } }),
      ...(isHttp && { http: httpOf(rewriteHttp) }),
      ...(isHttp && rewriteHttp.sticky && rewriteHttp.sticky.enabled !== false && { sticky: COOKIE }),
      ...((protocol === "HTTPS" || protocol === "TLS") && { serverTls: {} }),
    },
  };
}

function balanceOf(text: string | undefined): Directive {
  return text ? values.balance(text) : directive`roundrobin`;
}

/** What isn't said is done, as with Edge-LB. */
function httpOf({ host, path: { fromPath, toPath } = {}, request = {}, response = {} }: RewriteDocument): HttpOptions {
  const rewrites = fromPath !== undefined && fromPath !== "" && request.rewritePath !== false;
  const from = rewrites ? values.path(fromPath) : "";
  const below = from.replace(/\/+$/, "");
  return {
    forwarded: {
      for: request.forwardfor !== false,
      port: request.xForwardedPort !== false,
      proto: request.xForwardedProtoHttpsIfTls !== false,
    },
    ...(host && request.setHostHeader !== false && { host: values.hostName(host) }),
    ...(rewrites && { rewrite: { from, to: toPath ? values.path(toPath) : "/" } }),
    ...(rewrites && below !== "" && response.rewriteLocation !== false && { locationBelow: below }),
  };
}

function refuseText(at: string, lines: readonly string[]): void {
  if (lines.length === 0) return;
  throw new ShapeError(at, "is text for HAProxy's configuration, which isn't taken here; say it with the other fields");
}
