import type { SelectedService } from "../../agent/contracts/selected-services.ts";
import type { ComposeModel } from "./model.ts";

/**
 * Warns about each policy that selects a service of the project that the files do not define. A name without a group
 * can belong to any project, so it counts only if it is among the `previous` services.
 */
export function listLiftedPolicies(
  { services }: ComposeModel,
  project: string,
  previous: readonly string[],
  selected: readonly SelectedService[],
): string[] {
  const tasks = Object.values(services).flatMap(({ labels }) => labels?.["dcos.task"] ?? []);
  const defined = new Set([...Object.keys(services), ...tasks.map(String)]);
  return selected.flatMap(({ policy, service }) => {
    const isQualified = service.endsWith(`.${project}`);
    const name = isQualified ? service.slice(0, -`.${project}`.length) : service;
    if (defined.has(name) || !(isQualified || previous.includes(name))) return [];
    return `policy ${policy} selects the service ${service}, which these files do not define; if you have renamed it, add its new name to the policy before you start it, or it runs unprotected`;
  });
}
