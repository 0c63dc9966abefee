import { clusterFeature } from "../agent/cluster/feature.ts";
import type { Feature } from "../agent/feature.ts";
import { post } from "../agent/http/route-builders.ts";
import { StateSlot } from "../agent/http/state-slot.ts";
import { settingKind } from "../cluster/definition/kinds/setting.ts";
import { anonymousRecord } from "../cluster/definition/record.ts";
import { announceRollback, ROLLBACK_PATH } from "./previous-release/rollback-facts.ts";
import { ALL_SUBNETS, RETIRED_SETTINGS } from "./retired-settings.ts";

export const ROLLBACK_STATE = new StateSlot<() => Promise<string[]>>("rollback");

/**
 * Declares the retired keys, keeps the meaning of those that an operator has set for the whole cluster, and lets
 * `rollback` announce itself.
 */
export const historyFeature: Feature = {
  name: "history",
  needs: [clusterFeature],
  retiredSettings: RETIRED_SETTINGS,
  async start(context) {
    const { source } = context.get(clusterFeature);
    const { definition } = source;
    // Every node derives the same record, and any later change of `lan_clients` replaces it.
    const keepLanOpen = (): void => {
      if (definition.get(settingKind, "lan_access")?.value === "open")
        definition.merge([anonymousRecord(settingKind, "lan_clients", { value: ALL_SUBNETS })]);
    };
    keepLanOpen();
    context.own(definition.onSyncState(keepLanOpen));
    return { state: ROLLBACK_STATE.provide(() => () => announceRollback(source, context.clock)) };
  },
  routes: (state) => [post(ROLLBACK_PATH, async () => ({ pending: await ROLLBACK_STATE.get(state)() }))],
};
