import { clusterFeature } from "../agent/cluster/feature.ts";
import type { Feature } from "../agent/feature.ts";
import { settingKind } from "../cluster/definition/kinds/setting.ts";
import { anonymousRecord } from "../cluster/definition/record.ts";
import { ALL_SUBNETS, RETIRED_SETTINGS } from "./retired-settings.ts";

/** Declares the retired keys, and keeps the meaning of those that an operator has set for the whole cluster. */
export const historyFeature: Feature = {
  name: "history",
  needs: [clusterFeature],
  retiredSettings: RETIRED_SETTINGS,
  async start(context) {
    const { definition } = context.get(clusterFeature).source;
    // Every node derives the same record, and any later change of `lan_clients` replaces it.
    const keepLanOpen = (): void => {
      if (definition.get(settingKind, "lan_access")?.value === "open")
        definition.merge([anonymousRecord(settingKind, "lan_clients", { value: ALL_SUBNETS })]);
    };
    keepLanOpen();
    context.own(definition.onSyncState(keepLanOpen));
    return {};
  },
};
