import type { PathSeen } from "../observations.ts";
import type { Row } from "../row.ts";

/** Relays problems reported by other nodes, because the affected clients may be on any node. */
export const TOLD_ROWS: readonly Row[] = [
  {
    kind: "elsewhere",
    severity: "degraded",
    hides: ["tunnel-silent", "tunnel-lossy"],
    *find({ told = [], paths = [] }) {
      for (const { node, name, object, cause, remedy, since } of told) {
        const isFelt = paths.some((path) => path.node === node && isBroken(path));
        yield {
          object: `${name}: ${object}`,
          cause,
          remedy: `on ${name}: ${remedy}`,
          since,
          owner: node,
          scope: node,
          ...(isFelt && { severity: "failing", impact: `local containers cannot reach containers on ${name}` }),
        };
      }
    },
  },
];

function isBroken({ silentMs, hidesPings }: PathSeen): boolean {
  return silentMs !== undefined && hidesPings === undefined;
}
