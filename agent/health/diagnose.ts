import { compareFindings, type Finding, subjectsOf } from "./finding.ts";
import type { DiagnosisRule, RuleMatch } from "./rule.ts";

/** Maximum number of listed findings per kind. A thousand unreachable nodes usually have a single cause. */
const MAX_FINDINGS_PER_KIND = 20;

interface Match {
  readonly rule: DiagnosisRule<object>;
  readonly found: RuleMatch;
}

/**
 * Returns the findings for the observations, most severe first. Omits a finding if another finding reports its cause.
 * `sinceOf` returns the time at which a finding was first detected, in Unix milliseconds.
 */
export function diagnose(
  observations: object,
  sinceOf: (kind: string, object: string) => number,
  rules: readonly DiagnosisRule<object>[],
  maxPerKind: number = MAX_FINDINGS_PER_KIND,
): Finding[] {
  const matches: Match[] = [];
  for (const rule of rules) {
    let count = 0;
    for (const found of rule.find(observations)) {
      matches.push({ rule, found });
      if (++count === maxPerKind) break;
    }
  }
  const { self }: { readonly self?: string } = observations;
  return omitConsequences(matches)
    .map(
      ({
        rule,
        found: {
          since,
          scope,
          suppresses: _,
          explainedBy: __,
          explains: ___,
          otherScopes: ____,
          severity = rule.severity,
          area = rule.area,
          subjects,
          ...found
        },
      }) => {
        const node = found.owner ?? self;
        return {
          kind: rule.kind,
          severity,
          area: area ?? "network",
          ...found,
          subjects: subjects ?? (node === undefined ? [] : subjectsOf("node", node)),
          since: new Date(since ?? sinceOf(rule.kind, found.object)).toISOString(),
        };
      },
    )
    .sort(compareFindings);
}

function omitConsequences(matches: readonly Match[]): Match[] {
  // Both maps lead from a kind to scopes. An undefined scope covers all others.
  const present = new Map<string, Set<string | undefined>>();
  const suppressed = new Map<string, Set<string | undefined>>();
  for (const { rule, found } of matches) {
    present.getOrInsertComputed(rule.kind, () => new Set()).add(found.scope);
    for (const kind of found.suppresses ?? rule.suppresses ?? [])
      suppressed.getOrInsertComputed(kind, () => new Set()).add(found.scope);
  }
  const general = matches.filter(({ found }) => found.explains !== undefined);
  return matches.filter(({ rule, found: { scope, otherScopes = [], cause, explainedBy = [] } }) => {
    if (general.some((other) => other.rule !== rule && other.found.explains?.(cause))) return false;
    const causes = [suppressed.get(rule.kind), ...explainedBy.map((kind) => present.get(kind))];
    return !causes.some((scopes) => [undefined, scope, ...otherScopes].some((each) => scopes?.has(each)));
  });
}
