import { formatClaim } from "../../inventory/claims/explain.ts";
import { compareText } from "../../lib/text/compare.ts";
import { endpointOf } from "../pool.ts";
import {
  collide,
  compareAge,
  type Entrance,
  isRoute,
  labelOf,
  listEntrances,
  type Owners,
  toClaim,
  withoutEntrances,
} from "./owners.ts";
import type { ApplicationProblem } from "./port.ts";
import type { Service } from "./service.ts";

// Decides among the services that may all use one route or service port: the versions of a service, the services of one
// group, and the groups that a binding lists. Among Marathon's applications alone, marathon-lb's order decides instead.

export interface Ties {
  readonly services: readonly Service[];
  readonly problems: readonly ApplicationProblem[];
  /** The backends that took part. A change of their servers can change the result. */
  readonly backends: ReadonlySet<string>;
}

export function breakTies(services: readonly Service[], owners: Owners): Ties {
  const losers: Entrance[] = [];
  const problems: ApplicationProblem[] = [];
  const backends = new Set<string>();
  const twins = new Map<string, Set<Service>>();
  const toKey = ({ part }: Entrance) => (isRoute(part) ? `${part.weight} ${part.host}${part.path}` : part.port);
  for (const tied of Map.groupBy(services.flatMap(listEntrances), toKey).values()) {
    const applications = new Set(tied.map(({ service }) => service.application));
    if (applications.size < 2 || applications.values().every(({ isMesos }) => isMesos)) continue;
    const winners: Entrance[] = [];
    for (const entrance of tied.toSorted((a, b) => compareTied(a, b, owners))) {
      const { service, part } = entrance;
      backends.add(service.backend.name);
      const winner = winners.find((each) => collide(each.part, part))?.service;
      if (winner === undefined || winner.application === service.application) winners.push(entrance);
      else {
        losers.push(entrance);
        if (isTwin(service, winner)) twins.getOrInsertComputed(winner.backend.name, () => new Set()).add(service);
        else problems.push(describeLoss(entrance, winner));
      }
    }
  }
  const merged = withoutEntrances(services, losers).map((each) => addServers(each, twins.get(each.backend.name)));
  return { services: merged, problems, backends };
}

/** Prefers a service that can answer, then the older claim, and then the version with more rules. */
function compareTied(a: Entrance, b: Entrance, owners: Owners): number {
  const isReady = ({ service }: Entrance): number => Number(service.backend.servers.some(({ weight }) => weight > 0));
  const isMesos = a.service.application.isMesos && b.service.application.isMesos;
  if (isMesos) return 0;
  return (
    isReady(b) - isReady(a) ||
    compareAge(a, b, owners) ||
    countRules(b.service) - countRules(a.service) ||
    a.service.routes.length - b.service.routes.length ||
    compareText(a.service.backend.name, b.service.backend.name)
  );
}

function countRules({ backend: { allowed, http }, frontend }: Service): number {
  const rules = [allowed, http?.auth, http?.clientCertificate, http?.redirectToHttps, http?.rateLimit, frontend?.tls];
  return rules.filter(Boolean).length;
}

/** The groups that an operator has let share a claim are balanced together, if their routes and rules are the same. */
function isTwin(a: Service, b: Service): boolean {
  const describe = ({ backend, frontend, routes, hostRules }: Service): unknown => [
    { ...backend, name: "", servers: [] },
    frontend && { ...frontend, name: "", fallback: "" },
    routes.map((route) => ({ ...route, backend: "" })),
    hostRules,
  ];
  return a.application.claimant.group !== b.application.claimant.group && Bun.deepEquals(describe(a), describe(b));
}

function addServers(service: Service, others: ReadonlySet<Service> | undefined): Service {
  if (others === undefined) return service;
  // If an active and a draining server share an endpoint, the active server is used.
  const shared = [...others].flatMap(({ backend }) =>
    backend.servers.map((each) => ({ ...each, sharedFrom: backend.name })),
  );
  const all = [...service.backend.servers, ...shared].sort((a, b) => a.weight - b.weight);
  const servers = [...new Map(all.map((server) => [endpointOf(server), server])).values()];
  return { ...service, backend: { ...service.backend, servers } };
}

function describeLoss(entrance: Entrance, winner: Service): ApplicationProblem {
  const [{ name, claimant }, rival] = [entrance.service.application, winner.application];
  const head = { application: name, label: labelOf(entrance) };
  const lost = `gets no traffic for the ${formatClaim(toClaim(entrance))}`;
  if (rival.name === name) {
    const problem = `${lost} on some replicas, because other replicas have different labels`;
    return { ...head, problem, remedy: "finish the deployment, or give all replicas the same labels", isNote: true };
  }
  const problem = `${lost} while ${rival.name} serves it`;
  if (rival.claimant.group !== claimant.group)
    return { ...head, problem, remedy: "to balance both groups, give them the same labels", isNote: true };
  return {
    ...head,
    problem,
    remedy: "change the label or, to make both one service, give them the same dcos.task label",
  };
}
