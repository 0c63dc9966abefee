import type { Directive } from "../directive.ts";
import type { Backend, Frontend, HttpOptions } from "../pool.ts";
import type { LabelProblem, PortLabels } from "./port.ts";
import type { TemplateRules } from "./templates/apply.ts";

interface ServiceParts extends TemplateRules {
  readonly index: number;
  readonly backend: Backend;
  readonly frontend?: Frontend;
}

/**
 * Applies the defaults outside Mesos, which the label `REDIRECT_TO_HTTPS=false` disables: a hostname that has a
 * certificate redirects to HTTPS, and no port requests a password in plaintext. `choosesSchemes` is true for auto pool
 * labels, which define the routes of each scheme.
 */
export function preferHttps<S extends ServiceParts>(
  service: S,
  { redirectToHttps }: PortLabels,
  choosesSchemes: boolean,
  report: (problem: LabelProblem) => void,
): S {
  const { index, backend, frontend, hostRules } = service;
  if (backend.http === undefined || redirectToHttps === false) return service;
  const hidesLogin = backend.http.auth !== undefined;
  // A template can remove the HTTPS route.
  const hasHttpsRoute = !choosesSchemes && hostRules?.https.lines.length !== 0;
  const redirect = backend.http.redirectToHttps ?? (hasHttpsRoute && "certified");
  const http: HttpOptions = {
    ...backend.http,
    ...(redirect && { redirectToHttps: redirect, isRedirectExact: true }),
    ...(hidesLogin && { hidesLogin }),
  };
  if (hidesLogin && frontend !== undefined && frontend.tls === undefined) {
    report({
      label: `HAPROXY_${index}_AUTH`,
      problem: `is not requested over plain HTTP, so service port ${frontend.port} admits only trusted HTTPS proxies`,
      remedy: `add HAPROXY_${index}_SSL_CERT, or allow plain HTTP with HAPROXY_${index}_REDIRECT_TO_HTTPS=false`,
      closes: false,
      isNote: true,
    });
  }
  // The backend requests the password too, but only after its own rules for plaintext.
  const isLogin = (line: Directive): boolean => line.startsWith("http-request auth");
  const rules = hidesLogin &&
    hostRules && { ...hostRules.http, lines: hostRules.http.lines.filter((line) => !isLogin(line)) };
  return { ...service, backend: { ...backend, http }, ...(rules && { hostRules: { ...hostRules, http: rules } }) };
}
