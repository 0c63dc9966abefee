import { directive, literal, word } from "../../directive.ts";
import type { Backend } from "../../pool.ts";

/** Limits the root redirect to the application's hostnames, as marathon-lb's `HTTP_BACKEND_REDIR` template does. */
export function redirectRootOfHosts(backend: Backend, hosts: readonly string[]): Backend {
  const { defaults } = backend;
  return { ...limitRedirect(backend, hosts), ...(defaults && { defaults: limitRedirect(defaults, hosts) }) };
}

function limitRedirect<B extends Pick<Backend, "http">>(backend: B, hosts: readonly string[]): B {
  if (backend.http?.rootRedirect === undefined || hosts.length === 0 || hosts.some((host) => host.startsWith("*")))
    return backend;
  const { rootRedirect, rules = [], ...http } = backend.http;
  const redirect = [
    ...hosts.map((host) => directive`acl own_host req.hdr(host),host_only -m str -i -- ${word(host)}`),
    directive`http-request redirect location ${literal(rootRedirect)} code 301 if own_host { path / }`,
  ];
  return { ...backend, http: { ...http, rules: [...rules, ...redirect] } };
}
