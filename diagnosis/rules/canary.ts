import { type Finding, subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule, RuleMatch } from "../../agent/health/rule.ts";
import { formatList } from "../../lib/log.ts";
import { type CanaryFailure, type CanaryReport, type CheckKind, isConclusive } from "../canary/report.ts";
import type { Explanation } from "../evidence/model.ts";
import type { Observations } from "../observations.ts";

export interface CanaryObservations extends Pick<Observations, "self"> {
  /** Absent while the canary is off. */
  readonly canary?:
    | (CanaryReport & { readonly failures: readonly CanaryFailure[]; readonly problem?: string | undefined })
    | undefined;
}

const MAX_LISTED = 3;
const IMPACTS: Readonly<Record<CheckKind, string>> = {
  upstream: "",
  dns: "containers on this node cannot resolve names",
  peer: "containers on this node cannot reach the containers of another node",
  vip: "containers on this node cannot use virtual IPs",
  "host-port": "connections to host ports fail",
  masquerade: "containers on this node cannot reach the host ports of another node",
  backend: "some connections to a virtual IP fail",
};
const LOCAL_CAUSES = ["overlay-failing", "link-dead", "dropped"];
const PATH_CAUSES = [...LOCAL_CAUSES, "encryption-unavailable", "encryption-blocked"];
/** The findings that state the cause of a failed check. */
const CAUSES: Readonly<Record<CheckKind, readonly string[]>> = {
  dns: ["overlay-failing", "dns-dropped"],
  upstream: [],
  peer: PATH_CAUSES,
  vip: [...LOCAL_CAUSES, "vips-failing"],
  "host-port": LOCAL_CAUSES,
  masquerade: PATH_CAUSES,
  backend: PATH_CAUSES,
};
/** These findings report the same symptom, so the canary adds something only if it has found the cause. */
const TUNNEL_SYMPTOMS = ["cut-off", "node-missing", "detour", "tunnel-silent", "tunnel-lossy", "tunnel-narrow"];
const TUNNEL_PROBLEMS = [...TUNNEL_SYMPTOMS, "mtu-unconfirmed"];
/** The findings that contradict a successful check, in addition to `CAUSES`. */
const CONTRADICTIONS: Readonly<Record<CheckKind, readonly string[]>> = {
  dns: ["dns-address", "upstreams-dead"],
  upstream: ["upstreams-dead", "upstream", "upstream-tcp"],
  peer: TUNNEL_PROBLEMS,
  vip: [],
  "host-port": [],
  masquerade: TUNNEL_PROBLEMS,
  backend: [...TUNNEL_PROBLEMS, "not-listening", "accept-queue-full", "vip-closed"],
};
/** An operator can block a backend with these on purpose. */
const DELIBERATE_DROPS = [
  "iptables-legacy",
  "netfilter",
  "tc-filter",
  "ipsec-policy",
  "route-rejects",
  "port-isolated",
];

export const CANARY_RULES: readonly DiagnosisRule<CanaryObservations>[] = [
  {
    kind: "traffic-fails",
    severity: "failing",
    *find({ canary, self }) {
      const failures = canary?.failures ?? [];
      const relevant = failures.filter((failure) => !failures.some((other) => implies(other, failure)));
      // Failures without a known cause share one finding for each node, which starts with the best evidence.
      const byCause = Map.groupBy(
        relevant.toSorted((a, b) => Number(hasEvidence(b.explanation)) - Number(hasEvidence(a.explanation))),
        ({ kind, name, node, explanation }) =>
          explanation?.command ??
          identifyRule(explanation) ??
          (isConclusive(explanation) || kind === "backend" ? name : node),
      );
      for (const [first, ...others] of byCause.values()) if (first) yield describeFailure(first, others, self);
    },
  },
  {
    kind: "canary-detached",
    severity: "notice",
    *find({ canary }) {
      if (canary?.problem === undefined) return;
      yield {
        object: "canary",
        cause: `this node does not verify its paths with traffic: ${canary.problem}`,
        remedy: "fix the error, or turn off the canary setting",
        explainedBy: ["overlay-failing"],
      };
    },
  },
];

/** Withdraws each successful check whose path a current finding calls into question. */
export function markContradictions(report: CanaryReport, findings: readonly Finding[]): CanaryReport {
  const findObject = (check: CheckKind): string | undefined =>
    findings.find(({ kind }) => CAUSES[check].includes(kind) || CONTRADICTIONS[check].includes(kind))?.object;
  const checks = report.checks.map((check) => {
    const detail = check.state === "verified" ? findObject(check.kind) : undefined;
    return detail === undefined ? check : ({ ...check, state: "contradicted", detail } as const);
  });
  return { ...report, checks };
}

/** If a peer's canary is unreachable, the other targets on that node add nothing, unless their cause differs. */
function implies(cause: CanaryFailure, effect: CanaryFailure): boolean {
  if (cause.kind !== "peer" || effect.kind === "peer" || cause.node !== effect.node) return false;
  return !isConclusive(effect.explanation) || isConclusive(cause.explanation);
}

function identifyRule({ rule, node, container }: Partial<Explanation> = {}): string | undefined {
  return rule && [node, container, rule.family, rule.table, rule.chain, rule.handle].join(" ");
}

function hasEvidence(explanation: Explanation | undefined): boolean {
  return explanation?.kind === "last-seen" || isConclusive(explanation);
}

function describeFailure(first: CanaryFailure, others: readonly CanaryFailure[], self: string | undefined): RuleMatch {
  const all = [first, ...others];
  const { kind, name, node, symptom, explanation } = first;
  const names = formatList([name, ...others.map((other) => other.name)], MAX_LISTED);
  const isExplained = isConclusive(explanation);
  const evidence = hasEvidence(explanation);
  const subjects = all.flatMap((each) => each.subjects ?? subjectsOf("node", ...[each.node ?? self ?? []].flat()));
  return {
    object: `traffic to ${name}`,
    cause: `a test container on this node cannot reach ${names} (${symptom})${evidence ? `: ${explanation?.cause}` : ""}`,
    remedy: explanation?.remedy ?? "run `dcos-net trace --from CONTAINER DESTINATION` for an affected container",
    ...(explanation?.remedy === undefined && { isSymptom: true }),
    impact: IMPACTS[kind],
    since: Math.min(...all.map(({ since }) => since)),
    subjects: [...new Map(subjects.map((subject) => [`${subject.type} ${subject.id}`, subject])).values()],
    scope: node ?? name,
    ...(all.some(({ isWholePath }) => isWholePath) && { blocks: "containers", suppresses: ["client-fails"] }),
    explainedBy: [...CAUSES[kind], ...(node === undefined || isExplained ? [] : TUNNEL_SYMPTOMS)],
    ...(all.every((each) => each.kind === "backend") && rateBackend(first)),
  };
}

/** A backend may admit only its real clients, so a failed probe of it never makes the node unhealthy. */
function rateBackend({ explanation }: CanaryFailure): Pick<RuleMatch, "severity" | "area"> {
  if (explanation?.kind !== "drop" || DELIBERATE_DROPS.includes(explanation.reason ?? ""))
    return { severity: "notice", area: "application" };
  const isInTask = explanation.container !== undefined || explanation.reason === "no-owner";
  return isInTask ? { area: "application" } : { severity: "degraded" };
}
