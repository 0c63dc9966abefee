import type { Feature } from "../../agent/feature.ts";
import { PODMAN_NETWORKS, PODMAN_RULES } from "./rules.ts";

/** Reports on the Podman networks of the dcos driver. The driver itself runs without the agent. */
export const podmanFeature: Feature = {
  name: "podman",
  isOptional: true,
  start: async (context) => ({ state: (await import("./user-networks.ts")).watchNetworks(context) }),
  findings: { rules: PODMAN_RULES, observe: (state) => ({ podmanNetworks: PODMAN_NETWORKS.read(state)?.current() }) },
};
