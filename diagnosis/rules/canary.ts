import { type Finding, SEVERITIES, subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule, RuleMatch } from "../../agent/health/rule.ts";
import { formatList } from "../../lib/log.ts";
import {
  type CanaryFailure,
  type CanaryReport,
  type CheckKind,
  type ClientFailure,
  isConclusive,
} from "../canary/report.ts";
import type { Explanation } from "../evidence/model.ts";
import type { Observations } from "../observations.ts";

export interface CanaryObservations extends Pick<Observations, "self"> {
  /** Absent while the canary is off. */
  readonly canary?:
    | (CanaryReport & { readonly failures: readonly CanaryFailure[]; readonly problem?: string | undefined })
    | undefined;
  readonly clientFailures?: readonly ClientFailure[];
}

const MAX_LISTED = 3;
const IMPACTS: Readonly<Record<CheckKind, string>> = {
  dns: "containers on this node cannot resolve names",
  upstream: "containers on this node cannot reach addresses outside the cluster",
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
  upstream: LOCAL_CAUSES,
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
  dns: ["dns-address", "upstreams-dead", "upstreams-none"],
  upstream: ["upstreams-dead", "upstream", "upstream-tcp"],
  peer: TUNNEL_PROBLEMS,
  vip: [],
  "host-port": [],
  masquerade: TUNNEL_PROBLEMS,
  backend: [...TUNNEL_PROBLEMS, "not-listening", "accept-queue-full", "vip-closed"],
};
/** The check that covers each kind of a real client's server. */
const SERVER_CHECKS: Readonly<Record<ClientFailure["traits"]["server"], CheckKind | undefined>> = {
  neighbor: undefined,
  container: "peer",
  node: "host-port",
  dns: "dns",
  outside: "masquerade",
};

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
          explanation?.command ?? (isConclusive(explanation) || kind === "backend" ? name : node),
      );
      for (const [first, ...others] of byCause.values()) if (first) yield describeFailure(first, others, self);
    },
  },
  {
    kind: "client-fails",
    severity: "failing",
    *find({ canary, clientFailures = [] }) {
      const bySeverity = clientFailures
        .filter((failure) => !canary?.failures.some((other) => coversClient(other, failure)))
        .sort((a, b) => SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity) || rankVip(a) - rankVip(b));
      const byCause = Map.groupBy(bySeverity, ({ explanation }) => explanation.command ?? explanation.cause);
      for (const [first, ...others] of byCause.values()) if (first) yield describeClientFailure(first, others);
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

/** Withdraws each successful check whose path a current finding or a real client's failure calls into question. */
export function markContradictions(
  report: CanaryReport,
  findings: readonly Finding[],
  clientFailures: readonly ClientFailure[],
): CanaryReport {
  const findObject = (check: CheckKind): string | undefined => {
    const finding = findings.find(({ kind }) => CAUSES[check].includes(kind) || CONTRADICTIONS[check].includes(kind));
    const failure = clientFailures.find(
      ({ severity, traits: { isVip, server } }) =>
        severity !== "notice" && (isVip ? check === "vip" || check === "backend" : check === SERVER_CHECKS[server]),
    );
    return finding?.object ?? (failure && `traffic to ${failure.name}`);
  };
  const checks = report.checks.map((check) => {
    const detail = check.state === "verified" ? findObject(check.kind) : undefined;
    return detail === undefined ? check : ({ ...check, state: "contradicted", detail } as const);
  });
  return { ...report, checks };
}

/** Returns true if the canary's own failure says at least as much as the client's. */
function coversClient({ explanation: own, isWholePath, node }: CanaryFailure, failure: ClientFailure): boolean {
  const { command, cause } = failure.explanation;
  if (own !== undefined && (own.cause === cause || (command !== undefined && own.command === command))) return true;
  return isWholePath === true && node === failure.node && !isConclusive(failure.explanation);
}

/** A path to a virtual IP can appear again with the backend's address. The virtual IP is the better name. */
function rankVip({ traits }: ClientFailure): number {
  return traits.isVip ? 0 : 1;
}

function describeClientFailure(first: ClientFailure, others: readonly ClientFailure[]): RuleMatch {
  const { client, name, node, subjects, severity, explanation, traits } = first;
  const clients = formatList([...new Set([client, ...others.map((other) => other.client)])], MAX_LISTED);
  const remedy = explanation.remedy ?? "run `dcos-net trace --from CONTAINER DESTINATION` for the affected client";
  const isRule = explanation.kind === "rule";
  return {
    object: `traffic from ${client} to ${name}`,
    cause: `${clients} ${traits.hasWorked ? "can no longer" : "cannot"} reach ${name}: ${explanation.cause}`,
    remedy: isRule && severity !== "failing" ? `unless the block is intended, ${remedy}` : remedy,
    impact: `connections from ${clients} to ${name} fail`,
    severity,
    since: Math.min(first.since, ...others.map(({ since }) => since)),
    subjects,
    scope: node ?? name,
    explainedBy: [
      ...(traits.server === "dns" ? CAUSES.dns : PATH_CAUSES),
      "conntrack-full",
      "neighbors-full",
      ...(node === undefined || isConclusive(explanation) ? [] : TUNNEL_SYMPTOMS),
    ],
    // A container's own firewall, routes and queues belong to its workload.
    ...(explanation.container !== undefined && explanation.reason !== "no-neighbor" && { area: "application" }),
  };
}

/** If a peer's canary is unreachable, the other targets on that node add nothing, unless their cause differs. */
function implies(cause: CanaryFailure, effect: CanaryFailure): boolean {
  if (cause.kind !== "peer" || effect.kind === "peer" || cause.node !== effect.node) return false;
  return !isConclusive(effect.explanation) || isConclusive(cause.explanation);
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
    impact: IMPACTS[kind],
    since: Math.min(...all.map(({ since }) => since)),
    subjects: [...new Map(subjects.map((subject) => [`${subject.type} ${subject.id}`, subject])).values()],
    scope: node ?? name,
    ...(all.some(({ isWholePath }) => isWholePath) && { blocks: "containers" }),
    explainedBy: [...CAUSES[kind], ...(node === undefined || isExplained ? [] : TUNNEL_SYMPTOMS)],
    ...(all.every((each) => each.kind === "backend") && !isHostFault(first) && { area: "application" }),
    // A site can forbid containers to use its resolvers directly.
    ...(all.every((each) => each.kind === "upstream") &&
      (!isExplained || explanation.kind === "rule") && { severity: "degraded" }),
  };
}

/** The task is at fault if the packet ends in its container, the container is gone, or nothing points to a host. */
function isHostFault({ explanation }: CanaryFailure): boolean {
  return isConclusive(explanation) && explanation.container === undefined && explanation.reason !== "no-owner";
}
