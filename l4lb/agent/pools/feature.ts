import type { Feature } from "../../../agent/feature.ts";
import { SETTING_CHECKS } from "../../../agent/settings/checks.ts";
import { parseVipSettings } from "../../../cluster/networks/vip-pools.ts";

/** The address pools of virtual IPs. They matter even without a load balancer, because the leader shares its pools. */
export const vipPoolsFeature: Feature = {
  name: "vip-pools",
  parseSettings: parseVipSettings,
  start: async () => ({}),
  extensions: [SETTING_CHECKS.add(() => import("./checks.ts"))],
};
