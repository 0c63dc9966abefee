import type { DefinitionObservations } from "../../../../agent/health/rules/definition.ts";

export const DEFINITION_EXAMPLES: Readonly<Record<string, readonly DefinitionObservations[]>> = {
  "change-discarded": [
    {
      conflicts: [
        {
          type: "setting",
          name: "log_level",
          value: '"warn"',
          discarded: [{ node: "n3", at: "2027-01-04T10:00:00.000Z", value: '"debug"' }],
        },
      ],
    },
  ],
  "definition-not-saved": [{ definition: { saveProblem: "cannot write /var/lib/dcos-net/definition.part: ENOSPC" } }],
  "definition-damaged": [{ definition: { unrecoveredFile: "/var/lib/dcos-net/definition.unreadable" } }],
  "definition-record-ignored": [{ definition: { unreadableRecords: ["overlay/blue"] } }],
  "node-outdated": [
    { definition: { outdatedPeers: [{ id: "node-b-84c6", name: "node-b" }] } },
    { refusedNodes: ["node-b"] },
  ],
  "definition-not-replicated": [
    { definition: { failingPeers: [{ node: "n2-84c6", problem: "the request timed out" }] } },
  ],
};
