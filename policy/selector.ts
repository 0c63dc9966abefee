import { UNKNOWN_RUNTIME } from "../inventory/container.ts";
import { formatService } from "../inventory/workload.ts";
import { memoWeak } from "../lib/collections/memo.ts";
import { formatInline } from "./format.ts";
import type { Identity, Match, Selectable, Selector } from "./model.ts";
import { formatServiceValue, isWholeGroup, matchesService, parseService } from "./service-selector.ts";
import { findVariants, type Variants } from "./variants.ts";

const MAX_EXAMPLES = 64;

/**
 * How a policy's `tasks` select a workload. Every rank but `firm` is a *fallback*: it restricts a container that would
 * otherwise be open, but adds no rules to the policies of a lower rank. Thus no label lifts a protection, and no
 * image gains rights.
 */
export const RANK = {
  firm: 0,
  /** A negation would have exempted the container if its image's labels counted. */
  unexempted: 1,
  /** Only the label `dcos.framework` keeps the container out of a selector that does not single it out. */
  unlabeled: 2,
  image: 3,
} as const;
export type Rank = (typeof RANK)[keyof typeof RANK];

/** One key of a selector, or one of its labels. */
interface Condition {
  readonly negated: boolean;
  /** Returns true if a plain identity has one of the values. */
  readonly isListed: (identity: Identity) => boolean;
}

/** Returns true if a policy with these `tasks` selects the workload, possibly as a fallback. */
export function selects(tasks: Selector, identity: Selectable): boolean {
  return rankSelector(tasks, identity) !== undefined;
}

/** Returns undefined unless a policy with these `tasks` selects the workload. */
export function rankSelector(tasks: Selector, identity: Selectable): Rank | undefined {
  const variants = findVariants(identity);
  if (variants === undefined) return matchesPlain(tasks, identity) ? RANK.firm : undefined;
  let worst: Rank = RANK.firm;
  for (const condition of listConditions(tasks)) {
    const rank = condition.negated
      ? rankNegation(condition, identity, variants)
      : rankValues(condition, tasks, variants);
    if (rank === undefined) return undefined;
    if (rank > worst) worst = rank;
  }
  return worst;
}

/** A peer grants access, so only current names and own labels satisfy it. The image's can violate a negation. */
export function matchesPeer(peer: Selector, identity: Selectable): boolean {
  const variants = findVariants(identity);
  if (variants === undefined) return matchesPlain(peer, identity);
  const { current, merged } = variants;
  return listConditions(peer).every(({ isListed, negated }) =>
    negated ? !current.some(isListed) && !isListed(merged) : current.some(isListed),
  );
}

function matchesPlain(selector: Selector, identity: Identity): boolean {
  for (const { isListed, negated } of listConditions(selector)) if (isListed(identity) === negated) return false;
  return true;
}

function rankValues({ isListed }: Condition, tasks: Selector, { current, unlabeled, all }: Variants): Rank | undefined {
  if (current.some(isListed)) return RANK.firm;
  if (unlabeled.some(isListed)) return namesOneOf(tasks, unlabeled) ? RANK.firm : RANK.unlabeled;
  return all.some(isListed) ? RANK.image : undefined;
}

function rankNegation({ isListed }: Condition, identity: Identity, { labeled, merged }: Variants): Rank | undefined {
  if (!isListed(labeled)) return isListed(merged) ? RANK.unexempted : RANK.firm;
  if (!isListed(identity)) return RANK.unlabeled;
  return isListed(merged) ? undefined : RANK.image;
}

/** Returns true if the selector singles out the container or its service, rather than its whole runtime. */
function namesOneOf({ name, service }: Selector, identities: readonly Identity[]): boolean {
  const services = service?.negated === false ? service.values.filter((value) => !isWholeGroup(value)) : [];
  return name?.negated === false || services.some((value) => identities.some((each) => matchesService(value, each)));
}

const listConditions = memoWeak(({ service, framework, name, network, group, labels = {} }: Selector): Condition[] => {
  const define = (
    match: Match | undefined,
    build: (values: readonly (string | undefined)[]) => Condition["isListed"],
  ) => (match === undefined ? [] : [{ negated: match.negated, isListed: build(match.values) }]);
  return [
    ...define(name, (values) => (identity) => values.includes(identity.name)),
    ...define(
      framework,
      (values) => (identity) =>
        values.includes(identity.framework) || (identity.wasCni === true && values.includes(UNKNOWN_RUNTIME)),
    ),
    ...define(service, () => (identity) => service?.values.some((value) => matchesService(value, identity)) === true),
    ...define(network, (values) => (identity) => values.includes(identity.network)),
    ...define(group, (values) => (identity) => identity.groups.some((each) => values.includes(each))),
    ...Object.entries(labels).flatMap(([key, match]) =>
      define(match, (values) => (identity) => values.includes(identity.labels[key])),
    ),
  ];
});

/** Returns true unless the selector excludes every workload on an overlay. */
export function couldSelectOn({ network }: Selector, overlay: string): boolean {
  return network === undefined || network.values.includes(overlay) !== network.negated;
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
