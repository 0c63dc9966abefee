import { type Finding, subjectsOf } from "../../agent/health/finding.ts";
import type { DiagnosisRule, RuleMatch } from "../../agent/health/rule.ts";
import type { PathObservation } from "../../services/reachability/observation.ts";
import type { Observations, RemoteFinding } from "../observations.ts";

/** Relays problems reported by other nodes, because the affected clients may be on any node. */
export const REMOTE_RULES: readonly DiagnosisRule<Observations>[] = [
  {
    kind: "elsewhere",
    severity: "degraded",
    suppresses: ["tunnel-silent", "tunnel-lossy", "traffic-fails", "client-fails"],
    *find({ remoteFindings = [], paths = [] }) {
      for (const reported of remoteFindings) {
        const { node, name, object, cause, remedy, since } = reported;
        const found = { object: `${name}: ${object}`, cause, remedy: `on ${name}: ${remedy}`, since, owner: node };
        // Only a fault of the tunnel explains lost probes.
        if (reported.blocks !== "tunnel") yield { ...found, ...classify(reported), suppresses: [] };
        else if (!paths.some((path) => path.node === node && isBroken(path))) yield { ...found, scope: node };
        else {
          const impact = `local containers cannot reach containers on ${name}`;
          yield { ...found, scope: node, severity: "failing", impact };
        }
      }
    },
  },
];

/** Returns the fields of a finding that its node publishes. */
export function toReport(finding: Finding): Omit<RemoteFinding, "node" | "name"> {
  const { object, cause, remedy, since, area, subjects, blocks } = finding;
  const task = subjects.find(({ type }) => type === "task")?.id;
  return { object, cause, remedy, since: Date.parse(since), area, ...(task && { task }), ...(blocks && { blocks }) };
}

function classify({ area, task }: RemoteFinding): Pick<RuleMatch, "area" | "subjects"> {
  return { ...(area === "application" && { area }), ...(task && { subjects: subjectsOf("task", task) }) };
}

function isBroken({ silentMs, dropsPings }: PathObservation): boolean {
  return silentMs !== undefined && dropsPings === undefined;
}
