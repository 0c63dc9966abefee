import { hasTable } from "../../../../agent/cleanup/feature-tables.ts";
import { clusterFeature } from "../../../../agent/cluster/feature.ts";
import type { Feature } from "../../../../agent/feature.ts";
import { hostFirewallFeature } from "../../../agent/host-firewall/feature.ts";
import { guardFeature } from "../../../guard/agent/feature.ts";
import { ENCRYPTION_TABLE, WIREGUARD_DEVICE } from "../../model.ts";
import { encryptionFeature } from "../feature.ts";
import { bootBarrierFeature } from "./boot-barrier.ts";
import { markerPath } from "./marker.ts";
import type { EncryptedTunnel } from "./tunnel.ts";

/** The WireGuard device, its peers, and the choice of the tunnel for each peer. */
export const wireguardFeature: Feature<EncryptedTunnel> = {
  name: "wireguard",
  needs: [encryptionFeature, clusterFeature, bootBarrierFeature, guardFeature],
  isInUse: ({ get }) => get(encryptionFeature).input() !== undefined,
  hasLeftovers: ({ config, files, kernel }) =>
    (files.stat(markerPath(config.run_dir)) ?? kernel.link(WIREGUARD_DEVICE)) !== undefined ||
    hasTable({ config, kernel }, ENCRYPTION_TABLE),
  async start(context) {
    const control = context.get(encryptionFeature);
    // The start does not yield to the event loop, so that no overlay pass runs without the routing of a new mode.
    const { EncryptedTunnel } = require("./tunnel.ts") as typeof import("./tunnel.ts");
    const tunnel = new EncryptedTunnel({
      ...context,
      source: context.get(clusterFeature).source,
      input: () => control.input(),
      hasBootBarrier: () => context.get(bootBarrierFeature).isRaised(),
      requestGuard: (request) => context.get(guardFeature).request("wireguard", request),
      whenFirewallOpen: async () => context.find(hostFirewallFeature)?.whenOpen(),
    });
    control.useReport(() => tunnel.report());
    tunnel.stateChanged();
    return tunnel;
  },
  // The tunnel removes its resources itself, once no peer uses them.
  disable: async () => undefined,
  tables: [ENCRYPTION_TABLE],
  resources: async (host) => (await import("./resources.ts")).wireguardResources(host),
  resourcesNeed: "tunnel",
};
