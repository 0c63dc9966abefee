import { CACHED_VERDICTS } from "../../agent/contracts/packet-path.ts";
import type { Feature } from "../../agent/feature.ts";
import { ADDRESS_BINDING } from "../../firewall/address-binding.ts";
import { overlayFeature } from "../../overlay/agent/feature.ts";

/** Restores the host ports, masquerading and MAC spoofing protection of containers if another program removes them. */
export const containerFirewallFeature: Feature = {
  name: "container_firewall",
  needs: ["nftables"],
  start: async (context) =>
    new (await import("./reconciler.ts")).ContainerFirewallReconciler({
      ...context,
      runDir: context.config.run_dir,
      // A container may have used a forged address meanwhile.
      onRestored: () =>
        void CACHED_VERDICTS.read(context.state)
          ?.retire()
          .catch(() => {}),
      onAdopted(table) {
        // A saved ruleset can bring back bindings that no network needs anymore. A pass of the overlay removes them.
        if (table === ADDRESS_BINDING) context.find(overlayFeature)?.reload();
      },
    }),
};
