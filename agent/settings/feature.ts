import { clusterFeature } from "../cluster/feature.ts";
import type { Feature, FeatureFindings } from "../feature.ts";
import { SETTINGS_RULES, type SettingsObservations } from "../health/rules/settings.ts";
import { validateBody } from "../http/body.ts";
import { post } from "../http/route-builders.ts";
import { SHARED_SETTINGS_STATE, settingRequest } from "../http/settings.ts";

const EXAMPLE = '{"action": "set", "key": "vxlan_port", "value": 4789} or {"action": "unset", "key": "vxlan_port"}';

const findings: FeatureFindings<SettingsObservations> = {
  rules: SETTINGS_RULES,
  observe: (state) => ({ settings: SHARED_SETTINGS_STATE.get(state).observe() }),
};

/** Cluster-wide settings, and the findings about this node's settings. */
export const settingsFeature: Feature = {
  name: "settings",
  needs: [clusterFeature],
  start: async (context) =>
    new (await import("./start.ts")).SharedSettings({ ...context, source: context.get(clusterFeature).source }),
  routes: (state) => [
    post("/v1/settings", async (body) => {
      const request = validateBody(settingRequest, body, "change a setting", EXAMPLE);
      return SHARED_SETTINGS_STATE.get(state).change(request);
    }),
  ],
  findings,
};
