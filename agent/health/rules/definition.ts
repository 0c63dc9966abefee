import type { DefinitionReport } from "../../../cluster/definition/definition.ts";
import { UPGRADE_REMEDY } from "../../../cluster/membership/protocol.ts";
import { PREVIOUS_VERSION } from "../../../history/previous-release/release.ts";
import { formatList } from "../../../lib/log.ts";
import type { ConflictEntry } from "../../definition/state.ts";
import type { DiagnosisRule } from "../rule.ts";

const MAX_SHOWN = 5;
const MAX_CONFLICTS_SHOWN = 20;
const MAX_VALUE_LENGTH = 300;

export interface DefinitionObservations {
  readonly definition?: Partial<DefinitionReport>;
  readonly conflicts?: readonly ConflictEntry[];
  /** The nodes that are too old even for gossip. */
  readonly refusedNodes?: readonly string[];
}

function describeValue(value: string | null): string {
  if (value === null) return "a removal";
  return value.length > MAX_VALUE_LENGTH ? `${value.slice(0, MAX_VALUE_LENGTH)}…` : value;
}

export const DEFINITION_RULES: readonly DiagnosisRule<DefinitionObservations>[] = [
  {
    kind: "change-discarded",
    severity: "degraded",
    *find({ conflicts = [] }) {
      for (const { type, name, value, discarded } of conflicts.slice(0, MAX_CONFLICTS_SHOWN)) {
        const lost = discarded.map((change) => `${describeValue(change.value)} on ${change.node}`);
        // A wildcard binding is the only name that a shell would expand.
        const argument = name.includes("*") ? `'${name}'` : name;
        yield {
          object: `${type} ${name}`,
          cause: `of concurrent changes, ${describeValue(value)} is in effect, and ${formatList(lost, MAX_SHOWN)} was discarded`,
          remedy: `see \`dcos-net conflict ls\`, then repeat the discarded change or run \`dcos-net conflict accept ${type} ${argument}\``,
        };
      }
    },
  },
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
    kind: "node-outdated",
    severity: "failing",
    *find({ definition, refusedNodes = [] }) {
      const members = definition?.outdatedPeers?.map(({ name }) => name) ?? [];
      const names = [...new Set([...members, ...refusedNodes])].sort();
      if (names.length === 0) return;
      yield {
        object: `${names.length === 1 ? "node" : "nodes"} ${formatList(names, MAX_SHOWN)}`,
        cause: `dcos-net is older than ${PREVIOUS_VERSION} there, so this node exchanges no requests, policies or settings with it`,
        remedy: UPGRADE_REMEDY,
        impact: members.length > 0 ? "the cluster refuses changes" : "this node receives no updates from there",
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
