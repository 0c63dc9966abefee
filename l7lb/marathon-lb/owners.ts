import { type Claim, isSameOwner, type Refusal } from "../../inventory/claims/claim.ts";
import { compareBids, type RankedBid } from "../../inventory/claims/decide.ts";
import { explainRefusal, suggestRemedy } from "../../inventory/claims/explain.ts";
import type { OwnershipReader } from "../../inventory/claims/ownership.ts";
import { type Bindings, formatClaimants, type SharedClaim } from "../../lib/net/bindings.ts";
import { overlaps } from "../listeners.ts";
import type { Frontend, Route } from "../pool.ts";
import { isShadowed } from "../routes.ts";
import { toPortClaim, toRouteClaim } from "./bids.ts";
import type { ApplicationProblem } from "./port.ts";
import type { Service } from "./service.ts";

export type Owners = Pick<OwnershipReader, "bindings" | "revision" | "judge" | "find" | "chooseTarget">;

/** One route or the service port of a service. */
export interface Entrance {
  readonly service: Service;
  readonly part: Route | Frontend;
}

export interface Refused extends Entrance {
  readonly problem: ApplicationProblem;
}

/** Returns the routes and service ports that belong to another group. `httpPort` is the shared HTTP port. */
export function listRefused(services: readonly Service[], owners: Owners, httpPort: number): Refused[] {
  const entrances = services.flatMap(listEntrances);
  const refused = new Map<Entrance, Refusal>();
  for (const entrance of entrances) {
    const refusal = judge(entrance, owners, httpPort);
    if (refusal !== undefined) refused.set(entrance, refusal);
  }
  // Claims for different load balancer groups do not compete, until one load balancer serves both groups.
  const admitted = entrances.filter((entrance) => !refused.has(entrance));
  for (const rivals of Map.groupBy(admitted, (each) =>
    isRoute(each.part) ? each.part.host : each.part.port,
  ).values()) {
    if (!hasSeveralOwners(rivals, owners.bindings)) continue;
    const ranked = rivals.toSorted((a, b) => compareAge(a, b, owners));
    for (const same of Map.groupBy(ranked, (each) => (isRoute(each.part) ? toClaim(each).name : "")).values()) {
      for (const entrance of same) {
        if (isPathBound(entrance.part, owners.bindings)) continue;
        const first = same.find((other) => !refused.has(other) && collide(other.part, entrance.part)) ?? entrance;
        const owner = first.service.application.claimant;
        if (!isSameOwner(owner, entrance.service.application.claimant)) refused.set(entrance, { owner });
      }
    }
  }
  return [...refused].map(([entrance, refusal]) => ({
    ...entrance,
    problem: describeRefusal(entrance, refusal, owners),
  }));
}

export function listEntrances(service: Service): Entrance[] {
  return [...service.routes, ...(service.frontend ? [service.frontend] : [])].map((part) => ({ service, part }));
}

export function withoutEntrances(services: readonly Service[], removed: readonly Entrance[]): readonly Service[] {
  if (removed.length === 0) return services;
  const byService = Map.groupBy(removed, ({ service }) => service);
  return services.map((service) => {
    const parts = new Set(byService.get(service)?.map(({ part }) => part));
    if (parts.size === 0) return service;
    const { frontend, hostRules, routes, ...rest } = service;
    // Routing templates cannot be split by hostname, and routes without their templates could allow more access.
    const losesRules = hostRules !== undefined && routes.some((route) => parts.has(route));
    return {
      ...rest,
      routes: losesRules ? [] : routes.filter((route) => !parts.has(route)),
      ...(frontend !== undefined && !parts.has(frontend) && { frontend }),
      ...(hostRules !== undefined && !losesRules && { hostRules }),
    };
  });
}

/** Makes `BACKEND_WEIGHT` count only among one owner's routes, because a short path could hide another owner's path. */
export function confineWeights(services: readonly Service[], bindings: Bindings): readonly Service[] {
  const routed = services.flatMap((service) => service.routes.map((part) => ({ service, part })));
  const replacements = new Map<Route, Route[]>();
  for (const rivals of Map.groupBy(routed, ({ part }) => part.host).values()) {
    if (!hasSeveralOwners(rivals, bindings)) continue;
    for (const { service, part } of rivals) {
      const own = rivals.filter((each) => isSameOwner(each.service.application.claimant, service.application.claimant));
      const isHidden = own.some((other) => isShadowed(part, other.part));
      replacements.set(part, isHidden ? [] : [{ ...part, weight: part.path.length }]);
    }
  }
  if (replacements.size === 0) return services;
  return services.map((each) => ({
    ...each,
    routes: each.routes.flatMap((route) => replacements.get(route) ?? route),
  }));
}

/** Orders entrances by the age of their claims. */
export function compareAge(a: Entrance, b: Entrance, owners: Owners): number {
  return compareBids(rank(a, owners), rank(b, owners));
}

export function isRoute(part: Route | Frontend): part is Route {
  return "host" in part;
}

/** Returns false for two listeners on different addresses. */
export function collide(a: Route | Frontend, b: Route | Frontend): boolean {
  return isRoute(a) || isRoute(b) || overlaps(a, b);
}

export function labelOf({ service: { labelNames }, part }: Entrance): string {
  return isRoute(part) ? labelNames.hosts : labelNames.port;
}

export function toClaim({ part }: Entrance, scope = ""): Claim {
  return isRoute(part) ? toRouteClaim(part, scope) : toPortClaim(part, scope);
}

function judge(entrance: Entrance, owners: Owners, httpPort: number): Refusal | undefined {
  const { service, part } = entrance;
  const { claimant } = service.application;
  // A service on the shared HTTP port is the default backend, which receives requests for any hostname.
  const isDefault = !isRoute(part) && part.port === httpPort;
  const binding = isDefault ? owners.bindings.findHostnameViolation("*", claimant) : undefined;
  if (binding !== undefined) return { binding };
  const refusals = (service.groups.length === 0 ? [""] : service.groups).map((scope) => {
    const bid = { claim: toClaim(entrance, scope), claimant };
    const refusal = owners.judge(bid);
    return refusal?.owner !== undefined && isAssignedPort(entrance) && !owners.find(bid) ? undefined : refusal;
  });
  return refusals.includes(undefined) ? undefined : refusals[0];
}

/** Only the load balancers know the service ports that Marathon assigns, so no claim records their age. */
function isAssignedPort({ service, part }: Entrance): boolean {
  return !isRoute(part) && service.isMarathon;
}

function rank(entrance: Entrance, owners: Owners): RankedBid {
  const { application, groups } = entrance.service;
  const { claimant } = application;
  const known = groups.flatMap((scope) => owners.find({ claim: toClaim(entrance, scope), claimant }) ?? []);
  const since = isAssignedPort(entrance) ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
  return known.sort(compareBids)[0] ?? { claim: toClaim(entrance), claimant, since, arrival: Number.MAX_SAFE_INTEGER };
}

/** Returns false if a binding has shared the hostname or port among its owners. */
function hasSeveralOwners([first, ...others]: readonly Entrance[], bindings: Bindings): boolean {
  if (first === undefined) return false;
  const isRival = ({ service }: Entrance) =>
    !isSameOwner(service.application.claimant, first.service.application.claimant);
  return others.some(isRival) && bindings.findExact(toClaim(first).target) === undefined;
}

function isPathBound(part: Route | Frontend, bindings: Bindings): boolean {
  return isRoute(part) && !bindings.isEmpty && bindings.findExact(toRouteClaim(part, "").name) !== undefined;
}

function describeRefusal(entrance: Entrance, refusal: Refusal, owners: Owners): ApplicationProblem {
  const { name, claimant } = entrance.service.application;
  const claim = toClaim(entrance);
  return {
    application: name,
    label: labelOf(entrance),
    problem: `is refused: ${explainRefusal(claim, refusal)}`,
    remedy: suggestRemedy({ claim, claimant }, refusal, owners.chooseTarget(claim)),
  };
}

/** Finds the hostnames on which several groups have different paths without a binding. */
export function findSharedHostnames(services: readonly Service[], bindings: Bindings): SharedClaim[] {
  const claimants = new Map<string, Map<string, string>>();
  for (const { application, routes } of services)
    for (const { host } of routes.filter((route) => !isPathBound(route, bindings)))
      claimants.getOrInsertComputed(host, () => new Map()).getOrInsert(application.claimant.group, application.name);
  return [...claimants].flatMap(([host, own]) => {
    if (bindings.findForHostname(host) !== undefined) return [];
    // A name takes requests from the wildcard above it. `*` is exempt, because it only collects the remainder.
    const wildcard = listWildcards(host).find((each) => claimants.has(each)) ?? "";
    const above = [...(claimants.get(wildcard) ?? [])].map(([name, id]) => [name, `${id} (${wildcard})`] as const);
    const all = new Map([...above, ...own]);
    return all.size > 1 ? { target: host, cause: `several groups route this hostname: ${formatClaimants(all)}` } : [];
  });
}

/** Returns the wildcards that match a hostname, most specific first. */
function listWildcards(host: string): string[] {
  const labels = host.split(".");
  return labels.slice(1).flatMap((_, index) => {
    const wildcard = `*.${labels.slice(index + 1).join(".")}`;
    return wildcard === host ? [] : wildcard;
  });
}
