import { CANARY_FEATURE } from "../overlay/canary.ts";
import { ISOLATION_FEATURE } from "../overlay/isolation.ts";
import { POLICY_FEATURE } from "./definition/kinds/policy.ts";
import { DEFINITION_FEATURE } from "./definition/support.ts";
import { listEncryptionFeatures } from "./encryption/support.ts";

/** Returns the optional features that this node announces in its node fact. */
export function listNodeFeatures(config: { readonly migration_mode: string }): string[] {
  // The DC/OS mode does not use nftables.
  const optional = config.migration_mode === "dcos" ? [] : [POLICY_FEATURE, CANARY_FEATURE];
  return [DEFINITION_FEATURE, ISOLATION_FEATURE, ...listEncryptionFeatures(config), ...optional];
}
