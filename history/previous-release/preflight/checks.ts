import type { UpgradeCheck } from "./check.ts";
import { CONTAINER_CHECKS } from "./containers.ts";
import { DEFAULTS_CHECKS } from "./defaults.ts";
import { HOST_EXPOSURE_CHECKS } from "./host-exposure.ts";
import { HOST_SERVICE_CHECKS } from "./host-services.ts";
import { OUTDATED_NODES_CHECK } from "./outdated-nodes.ts";
import { PROTECTION_CHECKS } from "./protection.ts";
import { SERVICE_CHECKS } from "./services.ts";

/** The checks that `preflight` runs on a host with an earlier release. */
export const UPGRADE_CHECKS: readonly UpgradeCheck[] = [
  OUTDATED_NODES_CHECK,
  ...DEFAULTS_CHECKS,
  ...SERVICE_CHECKS,
  ...CONTAINER_CHECKS,
  ...PROTECTION_CHECKS,
  ...HOST_SERVICE_CHECKS,
  ...HOST_EXPOSURE_CHECKS,
];
