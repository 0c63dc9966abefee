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
  "client-fails": [
    {
      clientFailures: [
        {
          client: "9.0.0.2",
          name: "11.107.217.163:80 (web.marathon:80)",
          subjects: [{ type: "vip", id: "web.marathon:80" }],
          since: Date.parse("2026-01-01T11:59:00Z"),
          traits: { hasWorked: true, client: "container", server: "container", isVip: true },
          severity: "failing",
          explanation: {
            kind: "rule",
            cause: "rule `ip saddr 9.0.0.2 drop` of chain forward (table inet site) on node n2 drops the request",
            remedy: `remove the rule on node n2: \`${COMMAND}\``,
            command: COMMAND,
            notes: [],
          },
        },
      ],
    },
  ],
  "canary-detached": [{ canary: { checks: [], failures: [], problem: "can't create a network namespace: ENOSPC" } }],
};
