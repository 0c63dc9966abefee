import type { PathObservation } from "../observations.ts";
import type { DiagnosisRule } from "../rule.ts";

/** Relays problems reported by other nodes, because the affected clients may be on any node. */
export const REMOTE_RULES: readonly DiagnosisRule[] = [
  {
    kind: "elsewhere",
    severity: "degraded",
    suppresses: ["tunnel-silent", "tunnel-lossy"],
    *find({ remoteFindings: reported = [], paths = [] }) {
      for (const { node, name, object, cause, remedy, since } of reported) {
        const affectsThisNode = paths.some((path) => path.node === node && isBroken(path));
        yield {
          object: `${name}: ${object}`,
          cause,
          remedy: `on ${name}: ${remedy}`,
          since,
          owner: node,
          scope: node,
          ...(affectsThisNode && {
            severity: "failing",
            impact: `local containers cannot reach containers on ${name}`,
          }),
        };
      }
    },
  },
];

function isBroken({ silentMs, dropsPings }: PathObservation): boolean {
  return silentMs !== undefined && dropsPings === undefined;
}
