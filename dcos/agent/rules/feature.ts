import type { Feature } from "../../../agent/feature.ts";

/** Keeps the kernel modules and iptables rules that a host migrated from DC/OS needs. */
export const dcosRulesFeature: Feature = {
  name: "dcos_rules",
  isEnabled: (config) => config.migration_mode !== "none",
  start: async (context) => (await import("./start.ts")).startDcosRules(context),
  // The agent never runs iptables on other hosts.
  resources: async (host) =>
    host.config.migration_mode === "none" ? [] : (await import("./resources.ts")).dcosRuleResources(host),
};
