import { type Directive, directive, word } from "../../directive.ts";
import type { Frontend, Route } from "../../pool.ts";
import { scopeVariable } from "./confine.ts";

// Decides which requests an application's own rules can see on a shared port. The routing table runs first and stores
// its result in `txn.to`. A request is in scope if one of these conditions holds:
// - The table selects the application.
// - The application lists the hostname, and no route with a higher priority matches.
// - No application lists the hostname.

/** A service whose templates replace its routes. */
export interface RuleOwner {
  readonly backend: string;
  readonly routes: readonly Route[];
  readonly lines: readonly Directive[];
}

type BackendRules = NonNullable<Frontend["backendRules"]>;

/** Builds the rules of a hostname frontend. `plain` holds the routes of the services without such templates. */
export function buildHostScopes(owners: readonly RuleOwner[], plain: readonly Route[]): BackendRules {
  if (owners.length === 0) return [];
  const byHost = Map.groupBy(plain, ({ host }) => host);
  // The table has no result for the other paths of these hostnames.
  const all = Map.groupBy([...plain, ...owners.flatMap(({ routes }) => routes)], ({ host }) => host);
  const partial = [...all].flatMap(([host, routes]) => (routes.some(({ path }) => path === "/") ? [] : [host]));
  const sorted = owners.toSorted((a, b) => comparePriority(b.routes[0], a.routes[0]));
  const rules = sorted.map(({ backend, routes, lines }) => {
    const hosts = [...new Set(routes.map(({ host }) => host))];
    const rivals = hosts
      .flatMap((host) => byHost.get(host) ?? [])
      .filter((rival) => (comparePriority(rival, routes[0]) || Number(rival.backend < backend)) > 0);
    const subdomains = owners
      .flatMap((other) => (other.backend === backend ? [] : other.routes.map(({ host }) => host.replace(/^\*\./, ""))))
      .filter((domain) => !hosts.some((host) => `.${host}`.endsWith(`.${domain}`)))
      .map((domain) => `*.${domain}`);
    return { backend, lines: [...renderScope(backend, hosts, rivals, [...partial, ...subdomains]), ...lines] };
  });
  return [...owners.map(suspendRoute), ...rules];
}

/**
 * Returns true if an owner's route would hide a plain route in the table. The owner's rules can decline a request, so
 * the table must keep the plain route.
 */
export function hidesRoute(own: Route, plain: Route): boolean {
  if (own.host !== plain.host || own.host.startsWith("*")) return false;
  return own.path.startsWith(plain.path) || (plain.path.startsWith(own.path) && own.weight > plain.weight);
}

/** Builds the rules of the application ID frontend, where only the application's own ID is in scope. */
export function buildApplicationScopes(owners: readonly Omit<RuleOwner, "routes">[]): BackendRules {
  const rules = owners.map(({ backend, lines }) => ({ backend, lines: [renderOwnScope(backend), ...lines] }));
  return [...owners.map(suspendRoute), ...rules];
}

/**
 * Replaces the table's result with a name that is not a backend, so that only the application's rules can select its
 * backend. These lines come first, because another application's `allow` rule skips all later request rules.
 */
function suspendRoute({ backend }: { readonly backend: string }): BackendRules[number] {
  const isSelected = directive`{ var(txn.to) -m str -- ${word(backend)} }`;
  return { backend, lines: [directive`http-request set-var(txn.to) str(${word(`${backend}::`)}) if ${isSelected}`] };
}

function renderOwnScope(backend: string): Directive {
  const isSelected = directive`{ var(txn.to) -m str -- ${word(`${backend}::`)} }`;
  return directive`http-request set-var(${scopeVariable(backend)}) bool(true) if ${isSelected}`;
}

function renderScope(
  backend: string,
  hosts: readonly string[],
  rivals: readonly Route[],
  foreignHosts: readonly string[],
): Directive[] {
  const set = (isInScope: boolean, condition: Directive): Directive =>
    directive`http-request set-var(${scopeVariable(backend)}) bool(${Number(isInScope)}) if ${condition}`;
  return [
    set(true, directive`!{ var(txn.to) -m found }`),
    ...[...new Set(foreignHosts)].map((host) => set(false, matchHost(host))),
    // For a wildcard, the table knows whether another application has a more specific name.
    ...hosts.filter((host) => !host.startsWith("*")).map((host) => set(true, matchHost(host))),
    ...[...new Set(rivals.map((rival) => rival.backend))].map((rival) =>
      set(false, directive`{ var(txn.to) -m str -- ${word(rival)} }`),
    ),
    renderOwnScope(backend),
  ];
}

function matchHost(host: string): Directive {
  if (host === "*") return directive`FALSE`;
  return host.startsWith("*.")
    ? directive`{ var(txn.host) -m end -- ${word(host.slice(1))} }`
    : directive`{ var(txn.host) -m str -- ${word(host)} }`;
}

/** A higher weight wins, and then a longer path. */
function comparePriority(a: Route | undefined, b: Route | undefined): number {
  return (a?.weight ?? 0) - (b?.weight ?? 0) || (a?.path.length ?? 0) - (b?.path.length ?? 0);
}
