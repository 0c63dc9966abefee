import type { BackendDocument, FrontendDocument, Protocol } from "./document.ts";
import type { Report } from "./remark.ts";

export function isHttp(protocol: Protocol): boolean {
  return protocol === "HTTP" || protocol === "HTTPS";
}

export function isEncrypted(protocol: Protocol): boolean {
  return protocol === "HTTPS" || protocol === "TLS";
}

export function listLinkedBackends({ linkBackend: { defaultBackend, map = [] } = {} }: FrontendDocument): string[] {
  return [...(defaultBackend === undefined ? [] : [defaultBackend]), ...map.map(({ backend }) => backend)];
}

/** Infers a missing protocol from the frontend's certificates, port and backends. */
export function resolveFrontendProtocol(spec: FrontendDocument, backends: readonly BackendDocument[]): Protocol {
  if (spec.protocol !== undefined) return spec.protocol;
  const linked = new Set(listLinkedBackends(spec));
  const hasCertificates = (spec.certificates ?? []).length > 0;
  if (backends.some(({ name, protocol = "HTTP" }) => linked.has(name) && !isHttp(protocol)))
    return hasCertificates ? "TLS" : "TCP";
  return hasCertificates || spec.bindPort === 443 ? "HTTPS" : "HTTP";
}

/** `clients` has the protocols of the frontends that link to the backend. */
export function resolveBackendProtocol(
  { protocol }: BackendDocument,
  clients: readonly Protocol[],
  report: Report,
): Protocol {
  if (protocol === undefined) {
    const inferred = clients.length === 0 || clients.some(isHttp) ? "HTTP" : "TCP";
    report("note", "protocol", `is missing, so ${inferred} is used`);
    return inferred;
  }
  if (isHttp(protocol) || !clients.some(isHttp)) return protocol;
  const used = protocol === "TCP" ? "HTTP" : "HTTPS";
  report("warning", "protocol", `an HTTP frontend cannot use a ${protocol} backend, so ${used} is used`, `set ${used}`);
  return used;
}
