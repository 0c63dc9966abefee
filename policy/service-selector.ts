import { formatService } from "../inventory/workload.ts";
import type { Identity, Policy, Selector } from "./model.ts";

// The values of the selector key `service`: `db` in any group, `db.hello`, or `*.hello` for a whole group.

const WILDCARD = "*";

export function isServiceValue(value: string): boolean {
  return /^(?:\*\.)?[^*.](?:[^*]*[^*.])?$/.test(value);
}

/** A value with a dot always names a group, so that a container named `db.hello` cannot pass for that service. */
export function matchesService(value: string, { service, serviceGroup: group }: Identity): boolean {
  if (!value.includes(".")) return value === service;
  if (group === undefined) return false;
  // Every policy is compared with every workload, so this builds no strings.
  const dot = value.length - group.length - 1;
  if (value[dot] !== "." || !value.endsWith(group)) return false;
  return (
    (dot === WILDCARD.length && value.startsWith(WILDCARD)) || (dot === service?.length && value.startsWith(service))
  );
}

/** Returns the smallest identity that a value matches. */
export function parseService(value: string): Pick<Identity, "service" | "serviceGroup"> {
  if (isWholeGroup(value)) return { serviceGroup: value.slice(`${WILDCARD}.`.length) };
  const dot = value.lastIndexOf(".");
  return dot < 0 ? { service: value } : { service: value.slice(0, dot), serviceGroup: value.slice(dot + 1) };
}

/** The inverse of {@link parseService}. */
export function formatServiceValue({ service, serviceGroup: group }: Identity): string | undefined {
  return group === undefined ? service : formatService({ service: service ?? WILDCARD, group });
}

/** Returns the values if a selector requires one of a list of services. */
export function listRequiredServices({ service }: Selector): readonly string[] | undefined {
  return service === undefined || service.negated || service.values.some(isWholeGroup) ? undefined : service.values;
}

/** Lists the services that enforced policies protect by name. */
export function listSelectedServices(policies: readonly Policy[]): { policy: string; service: string }[] {
  return policies.flatMap(({ name: policy, mode, tasks: { service: match } }) =>
    mode !== "enforce" || match?.negated !== false
      ? []
      : match.values.flatMap((service) => (isWholeGroup(service) ? [] : { policy, service })),
  );
}

export function isWholeGroup(value: string): boolean {
  return value.startsWith(`${WILDCARD}.`);
}
