import type { Identity, Match, Selector } from "../model.ts";

// Terms index workloads and selectors, so that the compiler does not compare each selector with each workload. A
// selector can match a workload only if they share a term, and they never share more than one.

/** The term of every workload, and of the selectors that require no specific value. */
export const ANY_TERM = "";

/** The term of the workloads that have a host port on another node. */
export const HOST_PORT_TERM = "host port";

export function listIdentityTerms({ name, framework, labels }: Identity): string[] {
  const labelTerms = Object.entries(labels).map(([key, value]) => `${JSON.stringify(key)}=${value}`);
  return [ANY_TERM, `name=${name}`, `framework=${framework}`, ...labelTerms];
}

/** Uses the condition that probably matches the fewest workloads. */
export function listSelectorTerms({ name, framework, labels = {} }: Selector): string[] {
  const conditions: (readonly [string, Match | undefined])[] = [
    ["name", name],
    ...Object.entries(labels).map(([key, match]) => [JSON.stringify(key), match] as const),
    ["framework", framework],
  ];
  const [field, match] = conditions.find(([, each]) => each?.negated === false) ?? [];
  return match === undefined ? [ANY_TERM] : [...new Set(match.values)].map((value) => `${field}=${value}`);
}
