import type { Identity, Match, Selector } from "./model.ts";

export function selects(selector: Selector, identity: Identity): boolean {
  const { framework, name, network, group, labels } = selector;
  if (!matches(framework, identity.framework) || !matches(name, identity.name)) return false;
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

function matches(match: Match | undefined, value: string | undefined): boolean {
  return match === undefined || (value !== undefined && match.values.includes(value)) !== match.negated;
}
