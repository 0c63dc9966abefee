import type { Route } from "../pool.ts";
import type { ApplicationProblem } from "./port.ts";
import type { Service } from "./service.ts";

/** Bounds the comparison for a hostname that has thousands of paths. */
const MAX_COMPARED_ROUTES = 200;

/** Returns notes for routes that another application hides, or that marathon-lb would never select. */
export function describeRouteOverlaps(services: readonly Service[]): ApplicationProblem[] {
  const entries = services.flatMap((service) =>
    service.hostRules === undefined ? service.routes.map((route) => ({ service, route })) : [],
  );
  return [...Map.groupBy(entries, ({ route }) => route.host).values()].flatMap((all) => {
    const sharing = all.slice(0, MAX_COMPARED_ROUTES);
    return sharing.flatMap(({ service, route }, position): ApplicationProblem[] => {
      // marathon-lb selects the first matching route, ordered by weight and then by application.
      const winner = sharing.find(
        (each, index) => each.route.backend !== route.backend && precedes(each.route, route, index < position),
      );
      if (winner === undefined) return [];
      const [target, rival] = [`${route.host}${route.path}`, winner.service.application.name];
      const other = rival === service.application.name ? `its port ${winner.service.index}` : rival;
      const isHidden = winner.route.weight > route.weight || winner.route.path === route.path;
      const problem = isHidden
        ? `does not receive the requests for ${target}, because ${other} has precedence`
        : `receives the requests for ${target} because its path is longer; marathon-lb sends them to ${other}`;
      const remedy = "to choose the application, give it a higher BACKEND_WEIGHT";
      const [application, label] = [service.application.name, service.labelNames.hosts];
      return [{ application, label, problem, remedy, isNote: true, changesTraffic: !isHidden, conflictsWith: rival }];
    });
  });
}

function precedes(other: Route, route: Route, isEarlier: boolean): boolean {
  return (
    route.path.startsWith(other.path) && (other.weight > route.weight || (other.weight === route.weight && isEarlier))
  );
}
