import { clusterFeature } from "../cluster/feature.ts";
import type { Feature, FeatureFindings } from "../feature.ts";
import { DEFINITION_RULES, type DefinitionObservations } from "../health/rules/definition.ts";
import { acceptConflict, listConflictEntries } from "./conflicts.ts";
import { DEFINITION_METRICS } from "./metrics.ts";
import { definitionRoutes } from "./routes.ts";
import { BACKUP_STATE, CONFLICTS_STATE, DEFINITION_STATE } from "./state.ts";

const FINDINGS: FeatureFindings<DefinitionObservations> = {
  rules: DEFINITION_RULES,
  observe: (state) => ({
    definition: DEFINITION_STATE.read(state) ?? {},
    conflicts: CONFLICTS_STATE.read(state)?.list() ?? [],
    refusedNodes: state.gossip()?.outdated.map((id) => state.facts().nodes.get(id)?.fact.body.name ?? id) ?? [],
  }),
};

/**
 * Provides findings, metrics, conflicts, backup and restore for the cluster definition. The cluster feature stores and
 * replicates the definition.
 */
export const definitionFeature: Feature = {
  name: "definition",
  needs: [clusterFeature],
  async start(context) {
    const { source } = context.get(clusterFeature);
    return {
      state: {
        ...DEFINITION_STATE.provide(() => source.definition.report()),
        ...CONFLICTS_STATE.provide(() => ({
          list: () => listConflictEntries(source),
          accept: (body) => acceptConflict(source, body),
        })),
        ...BACKUP_STATE.provide(() => ({
          backUp: async (hasWriteAccess) =>
            (await import("./backups.ts")).exportBackup(source, context, hasWriteAccess),
          restore: async (id) => (await import("./backups.ts")).restoreStagedBackup(source, context, id),
        })),
      },
    };
  },
  routes: definitionRoutes,
  metrics: DEFINITION_METRICS,
  findings: FINDINGS,
  commands: () => require("./commands.ts") as typeof import("./commands.ts"),
};
