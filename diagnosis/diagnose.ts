import { compareFindings, type Finding, subjectsOf } from "./finding.ts";
import type { Observations } from "./observations.ts";
import type { DiagnosisRule, RuleMatch } from "./rule.ts";

/** Maximum number of findings per kind. A thousand unreachable nodes usually have a single cause. */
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
): Finding[] {
  const matches: Match[] = [];
  for (const rule of rules) {
    let count = 0;
    for (const found of rule.find(observations)) {
      matches.push({ rule, found });
      if (++count === MAX_FINDINGS_PER_KIND) break;
    }
  }
  const { self }: Pick<Observations, "self"> = observations;
  return matches
    .filter((match) => !matches.some((other) => suppresses(other, match)))
    .map(
      ({
        rule,
        found: {
          since,
          scope,
          suppresses: _,
          explainedBy: __,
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

function suppresses({ rule, found }: Match, consequence: Match): boolean {
  const isListed = (found.suppresses ?? rule.suppresses)?.includes(consequence.rule.kind);
  if (!isListed && !consequence.found.explainedBy?.includes(rule.kind)) return false;
  return found.scope === undefined || found.scope === consequence.found.scope;
}
