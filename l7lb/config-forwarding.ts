import { type Directive, directive, joinDirectives, word } from "./directive.ts";
import type { Forwarding } from "./environment.ts";
import type { Frontend, HttpOptions } from "./pool.ts";

// A frontend sets `txn.proxied` if a trusted proxy sent the request, and `txn.forwarded_tls` if that proxy received the
// request over HTTPS. Backends read these variables.

/** The number of IPv6 prefixes that fit in one ACL line. HAProxy limits lines to 64 words and 2048 bytes. */
const PREFIXES_PER_LINE = 40;
const IS_PROXIED = directive`{ var(txn.proxied) -m bool }`;
const IS_FORWARDED_TLS = directive`{ var(txn.forwarded_tls) -m bool }`;

/** Renders an ACL that matches the source address against `prefixes`. */
export function renderSourceAcl(name: string, prefixes: readonly string[]): Directive[] {
  return Array.from({ length: Math.ceil(prefixes.length / PREFIXES_PER_LINE) }, (_, line) => {
    const batch = prefixes.slice(line * PREFIXES_PER_LINE, (line + 1) * PREFIXES_PER_LINE);
    return directive`  acl ${word(name)} src ${joinDirectives(batch.map((prefix) => directive`${word(prefix)}`))}`;
  });
}

/** Replaces the address of a trusted proxy with the client's address. */
export function renderTrustedProxies({ mode, port }: Frontend, forwarding: Forwarding | undefined): Directive[] {
  const acl = renderSourceAcl("trusted_proxy", forwarding?.trustedProxies ?? []);
  if (forwarding?.proxyProtocolPorts?.includes(port)) {
    return [...acl, directive`  tcp-request connection expect-proxy layer4 if trusted_proxy`];
  }
  if (mode === "tcp" || !trustsHeaders(forwarding)) return [];
  return [
    ...acl,
    directive`  http-request set-var(txn.proxied) bool(true) if trusted_proxy`,
    directive`  http-request set-var(txn.forwarded_tls) bool(true) if ${IS_PROXIED} { req.hdr(x-forwarded-proto,-1) -i https }`,
    directive`  http-request set-src req.hdr_ip(x-forwarded-for,-1) if ${IS_PROXIED}`,
  ];
}

/** Removes the headers with which a client could claim another address, host or scheme. */
export function renderUntrustedHeaders(forwarding: Forwarding | undefined): Directive[] {
  if (forwarding === undefined) return [];
  const condition = trustsHeaders(forwarding) ? directive` unless ${IS_PROXIED}` : directive``;
  const exception =
    forwarding.keepsProto && !trustsHeaders(forwarding) ? directive`(?!x-forwarded-proto$)` : directive``;
  // CGI and its successors treat `_` in a header name as `-`.
  return [
    directive`  http-request del-header '^${exception}(?:x[-_]forwarded|forwarded$|x[-_]real[-_]ip$)' -m reg${condition}`,
  ];
}

/** Renders the `X-Forwarded-*` rules of a backend. */
export function renderForwardedHeaders(
  headers: HttpOptions["forwarded"],
  forwarding: Forwarding | undefined,
): Directive[] {
  const isTrusting = trustsHeaders(forwarding);
  const lines: Directive[] = [];
  if (headers.for) lines.push(directive`  option forwardfor`);
  if (headers.port) {
    const condition = isTrusting
      ? directive` unless ${IS_PROXIED} { req.hdr(x-forwarded-port) -m found }`
      : directive``;
    lines.push(directive`  http-request set-header X-Forwarded-Port %[dst_port]${condition}`);
  }
  if (!headers.proto) return lines;
  if (isTrusting || forwarding?.keepsProto !== true) {
    const condition = isTrusting ? directive` unless ${IS_PROXIED}` : directive``;
    lines.push(directive`  http-request del-header X-Forwarded-Proto${condition}`);
  }
  const isUnset = isTrusting ? directive` !{ req.hdr(x-forwarded-proto) -m found }` : directive``;
  return [...lines, directive`  http-request set-header X-Forwarded-Proto https if { ssl_fc }${isUnset}`];
}

/** Returns a condition that is true if the client uses HTTPS, either directly or through a trusted proxy. */
export function renderTlsCondition(forwarding: Forwarding | undefined): Directive {
  return trustsHeaders(forwarding) ? directive`{ ssl_fc } || ${IS_FORWARDED_TLS}` : directive`{ ssl_fc }`;
}

/** Returns an additional term that excludes requests that a trusted proxy received over HTTPS. */
export function unlessForwardedTls(forwarding: Forwarding | undefined): Directive {
  return trustsHeaders(forwarding) ? directive` !${IS_FORWARDED_TLS}` : directive``;
}

/** A proxy that uses the PROXY protocol forwards the client's own headers, so no port may trust them. */
function trustsHeaders(forwarding: Forwarding | undefined): boolean {
  return (
    forwarding !== undefined && forwarding.trustedProxies.length > 0 && forwarding.proxyProtocolPorts === undefined
  );
}
