import type { Feature } from "../../../agent/feature.ts";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import { SETTING_CHECKS } from "../../../agent/settings/checks.ts";
import { parseVipSettings } from "../../../cluster/networks/vip-pools.ts";
import { PoolMismatches } from "./mismatches.ts";
import { VIP_POOL_RULES } from "./rules.ts";

const MISMATCHES = new StateSlot<PoolMismatches>("vip-pools");

/** The address pools of virtual IPs. They matter even without a load balancer, because the leader shares its pools. */
export const vipPoolsFeature: Feature = {
  name: "vip-pools",
  parseSettings: parseVipSettings,
  async start({ clock }) {
    const mismatches = new PoolMismatches(clock);
    return { state: MISMATCHES.provide(() => mismatches) };
  },
  findings: {
    rules: VIP_POOL_RULES,
    observe: (state) => ({ poolMismatches: MISMATCHES.read(state)?.find(state.facts(), state.config, state.self.id) }),
  },
  extensions: [SETTING_CHECKS.add(() => import("./checks.ts"))],
};
