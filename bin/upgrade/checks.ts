import type { UpgradeCheck } from "./check.ts";
import { savedRulesetCheck } from "./saved-rulesets.ts";
import { vipPoolCheck } from "./vip-pools.ts";

/** The checks that `preflight` runs on a host with an earlier release. */
export const UPGRADE_CHECKS: readonly UpgradeCheck[] = [vipPoolCheck, savedRulesetCheck];
