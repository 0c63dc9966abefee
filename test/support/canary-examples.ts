import type { CanaryObservations } from "../../diagnosis/rules/canary.ts";

const COMMAND = "nft delete rule inet site forward handle 4";

export const CANARY_EXAMPLES: Readonly<Record<string, readonly CanaryObservations[]>> = {
  "traffic-fails": [
    {
      canary: {
        checks: [],
        failures: [
          {
            kind: "peer",
            name: "containers on n2",
            node: "n2-84c6",
            since: Date.parse("2026-01-01T11:59:00Z"),
            symptom: "no response",
            explanation: {
              kind: "rule",
              cause: "the rule `tcp flags syn drop` in chain forward of table inet site on n2 drops the request",
              remedy: `on n2: run \`${COMMAND}\``,
              command: COMMAND,
              notes: [],
            },
          },
        ],
      },
    },
  ],
  "canary-detached": [{ canary: { checks: [], failures: [], problem: "can't create a network namespace: ENOSPC" } }],
};
