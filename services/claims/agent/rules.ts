import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule, RuleMatch } from "../../../agent/health/rule.ts";
import type { SharedClaim } from "../../../lib/net/bindings.ts";
import { quoteWord } from "../../../lib/text/shell.ts";
import type { RefusedClaim } from "../api/claims.ts";

const MAX_REFUSED_CLAIMS = 10;

export interface ClaimObservations {
  readonly refusedClaims?: readonly RefusedClaim[];
}

export interface SharingObservations {
  /** The first few hostnames and pools that several groups use without a binding. */
  readonly sharedClaims?: readonly SharedClaim[];
}

export const CLAIM_RULES: readonly DiagnosisRule<ClaimObservations>[] = [
  {
    kind: "claim-refused",
    severity: "failing",
    area: "application",
    find: ({ refusedClaims = [] }) => describeFirst(refusedClaims.filter(({ isImplicit }) => !isImplicit)),
  },
  {
    kind: "name-taken",
    // The service is still reachable by the name in its other namespace.
    severity: "notice",
    area: "application",
    find: ({ refusedClaims = [] }) => describeFirst(refusedClaims.filter(({ isImplicit }) => isImplicit)),
  },
];

export const SHARING_RULES: readonly DiagnosisRule<SharingObservations>[] = [
  {
    kind: "label-shared",
    // The sharing can be deliberate, so it must not make the node unhealthy.
    severity: "notice",
    area: "application",
    *find({ sharedClaims = [] }) {
      for (const { target, cause } of sharedClaims) {
        const remedy = `name each group that may use it: \`dcos-net binding add ${quoteWord(target)} GROUP...\``;
        yield { object: target, cause, remedy, subjects: [] };
      }
    },
  },
];

function describeFirst(claims: readonly RefusedClaim[]): RuleMatch[] {
  const matches = claims.slice(0, MAX_REFUSED_CLAIMS).map(describe);
  if (claims.length <= MAX_REFUSED_CLAIMS) return matches;
  const rest: RuleMatch = {
    object: "labels",
    subjects: [],
    cause: `${claims.length - MAX_REFUSED_CLAIMS} more claims are refused`,
    remedy: "resolve the listed claims to see the others",
    impact: "their services get none of that traffic",
    explains: (cause) => claims.some((each) => cause.includes(each.cause)),
  };
  return [...matches, rest];
}

function describe({ kind, target, title, service, owner, isServed, cause, detail, remedy }: RefusedClaim): RuleMatch {
  return {
    object: `${title} of ${service}`,
    subjects: kind === "route" ? subjectsOf("hostname", target) : [],
    cause: cause + detail,
    remedy,
    impact: `clients of the ${title} ${isServed ? `reach ${owner} instead of` : "do not reach"} ${service}`,
    // The load balancers report the same refusal as a problem of the label.
    explains: (other) => other.includes(cause),
  };
}
