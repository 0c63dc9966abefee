import type { CanaryObservations } from "../../../../diagnosis/rules/canary.ts";
import type { ClientObservations } from "../../../../diagnosis/rules/clients.ts";

const COMMAND = "nft insert rule inet site input handle 4 udp dport 64000 accept";

export const CANARY_EXAMPLES: Readonly<Record<string, readonly (CanaryObservations & ClientObservations)[]>> = {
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
              cause:
                "rule `numgen random mod 9 > 0 drop` of chain input (table inet site) on node n2 drops the VXLAN packet",
              remedy: `allow only the traffic that dcos-net needs on node n2: \`${COMMAND}\``,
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
      clientFailures: {
        total: 1,
        worst: [
          {
            protocol: "tcp",
            client: "9.0.0.2",
            clientName: "proxy.marathon",
            origin: "container",
            destination: "9.0.1.7",
            port: 80,
            backends: [],
            attempts: 40,
            resets: 0,
            since: Date.parse("2026-01-01T11:59:00Z"),
          },
        ],
      },
    },
  ],
  "policy-refuses": [
    {
      clientRefusals: {
        total: 1,
        worst: [
          {
            protocol: "tcp",
            client: "9.0.0.2",
            clientName: "cron.shop",
            serverName: "db.shop",
            origin: "container",
            destination: "9.0.1.7",
            port: 5432,
            backends: [],
            attempts: 40,
            resets: 40,
            since: Date.parse("2026-01-01T11:59:00Z"),
            refusal: { policies: ["shop-db"], explanation: "no ingress rule of policy shop-db matches" },
          },
        ],
      },
    },
  ],
  "canary-detached": [{ canary: { checks: [], failures: [], problem: "can't create a network namespace: ENOSPC" } }],
};
