import type { Policy, Selectable } from "./model.ts";
import { formatServiceValue, listSelectedServices, parseService } from "./service-selector.ts";
import { findVariants } from "./variants.ts";

/** Finds the services that enforced policies select, and that do not run although their group does. */
export function findAbsentServices(
  policies: readonly Policy[],
  subjects: Iterable<Selectable>,
): ReturnType<typeof listSelectedServices> {
  const selected = listSelectedServices(policies).filter(({ service }) => service.includes("."));
  if (selected.length === 0) return [];
  const [services, groups] = [new Set<string | undefined>(), new Set<string | undefined>()];
  for (const subject of subjects) {
    for (const identity of findVariants(subject)?.all ?? [subject]) services.add(formatServiceValue(identity));
    for (const identity of findVariants(subject)?.current ?? [subject]) groups.add(identity.serviceGroup);
  }
  return selected.filter(({ service }) => !services.has(service) && groups.has(parseService(service).serviceGroup));
}
