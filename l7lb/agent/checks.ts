import { warnAboutMissingFiles } from "../../agent/check.ts";
import type { CheckContext } from "../../agent/feature.ts";
import { checkAcmeSettings } from "./acme-settings.ts";
import { checkAdminRouterAddress } from "./admin-router.ts";
import { parseMarathonUrls } from "./marathon.ts";
import { findPortConflicts, listManagementListeners, parseTrustedProxies } from "./settings.ts";

export function listL7Checks(context: CheckContext): (() => unknown)[] {
  const { config } = context;
  return [
    () => listManagementListeners(config),
    () => parseTrustedProxies(config),
    () => findPortConflicts(config).map((problem) => context.log.warn("odd settings", { problem })),
    () => parseMarathonUrls(config.l7_marathon),
    () => warnAboutMissingFiles(context, ["l7_marathon_credentials_file", "l7_marathon_ca_file"]),
    () => checkAcmeSettings(context),
    () => config.l7_admin_router === "on" && checkAdminRouterAddress(config.l7_admin_router_address),
    () => warnAboutMissingFiles(context, ["l7_haproxy", "l7_client_authorities", "l7_acme_authorities"]),
  ];
}
