import { UNKNOWN_RUNTIME } from "../../inventory/container.ts";
import type { Identity, Match, Selectable, Selector } from "../model.ts";
import { listRequiredServices } from "../service-selector.ts";
import { findVariants } from "../variants.ts";

// Terms index workloads and selectors, so that the compiler does not compare each selector with each workload. A
// selector can match a workload only if they share a term. A container with several names can share several.

/** The term of every workload, and of the selectors that require no specific value. */
export const ANY_TERM = "";

/** The term of the workloads that have a host port on another node. */
export const HOST_PORT_TERM = "host port";

export function listIdentityTerms(identity: Selectable): string[] {
  const variants = findVariants(identity);
  return variants === undefined ? listPlainTerms(identity) : [...new Set(variants.all.flatMap(listPlainTerms))];
}

function listPlainTerms({ service = "", name, framework, labels }: Identity): string[] {
  const labelTerms = Object.entries(labels).map(([key, value]) => `${JSON.stringify(key)}=${value}`);
  return [ANY_TERM, toServiceTerm(service), `name=${name}`, `framework=${framework}`, ...labelTerms];
}

/** Uses the condition that probably matches the fewest workloads. */
export function listSelectorTerms(selector: Selector): string[] {
  const services = listRequiredServices(selector);
  if (services !== undefined) return [...new Set(services.map(toServiceTerm))];
  const { name, framework, labels = {} } = selector;
  const conditions: (readonly [string, Match | undefined])[] = [
    ["name", name],
    ...Object.entries(labels).map(([key, match]) => [JSON.stringify(key), match] as const),
    // The framework `cni` also selects Nomad allocations, whose term has their namespace.
    ["framework", framework?.values.includes(UNKNOWN_RUNTIME) ? undefined : framework],
  ];
  const [field, match] = conditions.find(([, each]) => each?.negated === false) ?? [];
  return match === undefined ? [ANY_TERM] : [...new Set(match.values)].map((value) => `${field}=${value}`);
}

/** Uses the text before the first dot, which a service shares with every value that matches it. */
export function toServiceTerm(text: string): string {
  return `service=${text.split(".", 1)[0]}`;
}
