import { subjectsOf } from "../finding.ts";
import type { PathObservation, RemoteFinding } from "../observations.ts";
import type { DiagnosisRule, RuleMatch } from "../rule.ts";

/** Relays problems reported by other nodes, because the affected clients may be on any node. */
export const REMOTE_RULES: readonly DiagnosisRule[] = [
  {
    kind: "elsewhere",
    severity: "degraded",
    suppresses: ["tunnel-silent", "tunnel-lossy"],
    *find({ remoteFindings = [], paths = [] }) {
      for (const reported of remoteFindings) {
        const { node, name, object, cause, remedy, since } = reported;
        const found = { object: `${name}: ${object}`, cause, remedy: `on ${name}: ${remedy}`, since, owner: node };
        if (!blocksTunnel(reported)) yield { ...found, ...classify(reported), suppresses: [] };
        else if (!paths.some((path) => path.node === node && isBroken(path))) yield { ...found, scope: node };
        else {
          const impact = `local containers cannot reach containers on ${name}`;
          yield { ...found, scope: node, severity: "failing", impact };
        }
      }
    },
  },
];

/**
 * Only a rule that drops tunnel packets explains lost probes. Nodes publish no kind, so the check uses the wording
 * that all releases share.
 */
function blocksTunnel({ object, cause }: RemoteFinding): boolean {
  return object === "firewall" && / drops .*\btunnel\b/.test(cause);
}

/** Every release names a task as `task ID (ADDRESS)`, and reports a task only for a fault of its application. */
function classify({ object }: RemoteFinding): Pick<RuleMatch, "area" | "subjects"> {
  const task = /^task (.+) \([^()]+\)$/.exec(object)?.[1];
  return task === undefined ? {} : { area: "application", subjects: subjectsOf("task", task) };
}

function isBroken({ silentMs, dropsPings }: PathObservation): boolean {
  return silentMs !== undefined && dropsPings === undefined;
}
