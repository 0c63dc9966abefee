import type { UpgradeCheck } from "./check.ts";
import { CONTAINER_CHECKS } from "./containers.ts";
import { ISOLATION_CHECKS } from "./isolation.ts";
import { l7ApplicationPortCheck, l7LabelCheck, l7PortCheck, l7TemplateCheck } from "./l7-ports.ts";
import { poolReaderCheck } from "./pool-readers.ts";
import { RESOLVED_CHECKS } from "./resolved.ts";
import { savedRulesetCheck } from "./saved-rulesets.ts";
import { SERVICE_CHECKS } from "./services.ts";
import { taskFileCheck } from "./task-files.ts";
import { vipLabelCheck } from "./vip-labels.ts";
import { fencedPoolCheck, vipPoolCheck } from "./vip-pools.ts";

/** The checks that `preflight` runs on a host with an earlier release. */
export const UPGRADE_CHECKS: readonly UpgradeCheck[] = [
  vipPoolCheck,
  fencedPoolCheck,
  savedRulesetCheck,
  l7PortCheck,
  l7TemplateCheck,
  l7LabelCheck,
  l7ApplicationPortCheck,
  taskFileCheck,
  vipLabelCheck,
  poolReaderCheck,
  ...RESOLVED_CHECKS,
  ...ISOLATION_CHECKS,
  ...SERVICE_CHECKS,
  ...CONTAINER_CHECKS,
];
