import { UNKNOWN_RUNTIME } from "../inventory/container.ts";
import type { Identity, Selectable, Selector } from "./model.ts";
import { listRequiredServices } from "./service-selector.ts";
import { toServiceTerm } from "./table/terms.ts";
import { findVariants } from "./variants.ts";

/** Returns a superset of the subjects that a selector matches, as a policy's `tasks` or as a peer. */
export type SubjectFinder<T> = (selector: Selector) => readonly T[];

/** Most selectors name a service, a task or a framework, so they need not examine all subjects. */
export function createSubjectFinder<T extends Selectable>(subjects: readonly T[]): SubjectFinder<T> {
  const indexBy = (keyOf: (identity: Identity) => string | undefined) => {
    let groups: Map<string | undefined, T[]> | undefined;
    return (keys: readonly string[]): T[] => {
      groups ??= groupByVariants(subjects, keyOf);
      return [...new Set(keys.flatMap((key) => groups?.get(key) ?? []))];
    };
  };
  const byService = indexBy(({ service = "" }) => toServiceTerm(service));
  const byName = indexBy(({ name }) => name);
  const byFramework = indexBy(({ framework }) => framework);
  return (selector) => {
    const [services, { name, framework }] = [listRequiredServices(selector), selector];
    if (services !== undefined) return byService(services.map(toServiceTerm));
    if (name?.negated === false) return byName(name.values);
    // The framework `cni` also selects Nomad allocations, which have their namespace as the framework.
    const isExact = framework?.negated === false && !framework.values.includes(UNKNOWN_RUNTIME);
    return isExact ? byFramework(framework.values) : subjects;
  };
}

function groupByVariants<T extends Selectable>(
  subjects: readonly T[],
  keyOf: (identity: Identity) => string | undefined,
): Map<string | undefined, T[]> {
  const groups = new Map<string | undefined, T[]>();
  for (const subject of subjects)
    for (const variant of findVariants(subject)?.all ?? [subject]) groups.getOrInsert(keyOf(variant), []).push(subject);
  return groups;
}
