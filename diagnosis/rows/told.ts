import type { PathSeen } from "../observations.ts";
import type { Row } from "../row.ts";

/** What is wrong on other nodes, in their own words: who suffers from it may sit anywhere. */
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
          ...(isFelt && { severity: "failing", impact: `containers here don't reach those of ${name}` }),
        };
      }
    },
  },
];

function isBroken({ silentMs, hidesPings }: PathSeen): boolean {
  return silentMs !== undefined && hidesPings === undefined;
}
