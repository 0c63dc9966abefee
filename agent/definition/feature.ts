import { DEFINITION_RULES, type DefinitionObservations } from "../../diagnosis/rules/definition.ts";
import { clusterFeature } from "../cluster/feature.ts";
import type { Feature, FeatureFindings } from "../feature.ts";
import { DEFINITION_METRICS } from "./metrics.ts";

const FINDINGS: FeatureFindings<DefinitionObservations> = {
  rules: DEFINITION_RULES,
  observe: (state) => ({ definition: state.definition() ?? {} }),
};

/** Reports the state of the cluster definition, which the cluster feature stores and replicates. */
export const definitionFeature: Feature = {
  name: "definition",
  async start(context) {
    const { definition } = context.get(clusterFeature).source;
    return { state: { definition: () => definition.report() }, stop() {} };
  },
  metrics: DEFINITION_METRICS,
  findings: FINDINGS,
};
