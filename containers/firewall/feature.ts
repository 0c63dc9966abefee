import type { Feature } from "../../agent/feature.ts";

/** Restores the host ports, masquerading and MAC spoofing protection of containers if another program removes them. */
export const containerFirewallFeature: Feature = {
  name: "container_firewall",
  since: "0.3.0",
  needs: ["nftables"],
  start: async (context) => new (await import("./reconciler.ts")).ContainerFirewallReconciler(context),
};
