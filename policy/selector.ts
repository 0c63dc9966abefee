import { UNKNOWN_RUNTIME } from "../inventory/container.ts";
import { formatService } from "../inventory/workload.ts";
import { formatInline } from "./format.ts";
import type { Identity, Match, Selector } from "./model.ts";
import { formatServiceValue, matchesService, parseService } from "./service-selector.ts";

const MAX_EXAMPLES = 64;

export function selects(selector: Selector, identity: Identity): boolean {
  const { service, framework, name, network, group, labels } = selector;
  if (service !== undefined && service.values.some((each) => matchesService(each, identity)) === service.negated) {
    return false;
  }
  const isCni = identity.wasCni === true && framework?.values.includes(UNKNOWN_RUNTIME) === true;
  if (!matches(framework, isCni ? UNKNOWN_RUNTIME : identity.framework) || !matches(name, identity.name)) return false;
  if (!matches(network, identity.network)) return false;
  if (group !== undefined && identity.groups.some((each) => group.values.includes(each)) === group.negated) {
    return false;
  }
  for (const key in labels) {
    // A label may be named like a property of every object, such as `constructor`.
    if (!matches(labels[key], Object.hasOwn(identity.labels, key) ? identity.labels[key] : undefined)) return false;
  }
  return true;
}

/** Returns true unless the selector excludes every workload on an overlay. */
export function couldSelectOn({ network }: Selector, overlay: string): boolean {
  return matches(network, overlay);
}

function matches(match: Match | undefined, value: string | undefined): boolean {
  return match === undefined || (value !== undefined && match.values.includes(value)) !== match.negated;
}

/**
 * Returns the smallest identities that match a selector: one for each combination of the listed values, with no value
 * for a negated condition. Returns undefined if there are too many.
 */
export function listExamples({ labels = {}, ...fields }: Selector): Identity[] | undefined {
  let examples: Identity[] = [{ groups: [], labels: {} }];
  const expand = ({ values, negated }: Match, add: (identity: Identity, value: string) => Identity): boolean => {
    if (negated) return true;
    if (examples.length * values.length > MAX_EXAMPLES) return false;
    examples = examples.flatMap((identity) => values.map((value) => add(identity, value)));
    return true;
  };
  const fits =
    Object.entries(fields).every(([key, match]) =>
      expand(match, (identity, value) => ({
        ...identity,
        ...(key === "service" ? parseService(value) : key === "group" ? { groups: [value] } : { [key]: value }),
      })),
    ) &&
    Object.entries(labels).every(([key, match]) =>
      expand(match, (identity, value) => ({ ...identity, labels: { ...identity.labels, [key]: value } })),
    );
  return fits ? examples : undefined;
}

/** Formats an identity like a selector. */
export function formatIdentity(identity: Identity): string {
  const { framework, name, network, groups, labels } = identity;
  const [service, group] = [formatServiceValue(identity), groups[0]];
  const values = { service, framework, name, network, group, labels: Object.keys(labels).length > 0 && labels };
  return formatInline(Object.fromEntries(Object.entries(values).filter(([, value]) => value)));
}

/** Returns `SERVICE.GROUP`, which `policy check` and `trace` accept. Stored denials may have only the legacy names. */
export function formatSubject({
  name = "",
  framework = "",
  service = name,
  serviceGroup = framework,
}: Identity): string {
  return formatService({ service, group: serviceGroup });
}
