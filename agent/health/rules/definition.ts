import type { DefinitionReport } from "../../../cluster/definition/definition.ts";
import { formatList } from "../../../lib/log.ts";
import type { DiagnosisRule } from "../rule.ts";

const MAX_SHOWN = 5;

export interface DefinitionObservations {
  readonly definition?: Partial<DefinitionReport>;
}

export const DEFINITION_RULES: readonly DiagnosisRule<DefinitionObservations>[] = [
  {
    kind: "definition-not-saved",
    severity: "degraded",
    *find({ definition }) {
      if (definition?.saveProblem === undefined) return;
      yield {
        object: "cluster definition",
        cause: `this node holds recent changes only in memory: ${definition.saveProblem}`,
        remedy: "free disk space or make the state directory writable; the agent retries automatically",
      };
    },
  },
  {
    kind: "definition-damaged",
    severity: "degraded",
    *find({ definition }) {
      if (definition?.unrecoveredFile === undefined) return;
      yield {
        object: "cluster definition",
        cause: "the stored copy was corrupt or written by a newer release, and no other node has replaced it yet",
        remedy: `start another node; if there is none, restore a backup and delete ${definition.unrecoveredFile}`,
      };
    },
  },
  {
    kind: "definition-record-ignored",
    severity: "degraded",
    *find({ definition }) {
      const records = definition?.unreadableRecords ?? [];
      if (records.length === 0) return;
      yield {
        object: "cluster definition",
        cause: `this release cannot interpret these records: ${formatList(records, MAX_SHOWN)}`,
        remedy: "upgrade this node to the newest release in the cluster",
      };
    },
  },
  {
    kind: "definition-not-replicated",
    severity: "degraded",
    *find({ definition }) {
      for (const { node, problem } of definition?.failingPeers?.slice(0, MAX_SHOWN) ?? []) {
        yield {
          object: `node ${node}`,
          cause: `the node is alive, but this node cannot exchange the cluster definition with it: ${problem}`,
          remedy:
            "run `dcos-net status` on that node; if the cluster accepts the node, allow TCP connections to the gossip port between the nodes",
          scope: node,
        };
      }
    },
  },
];
