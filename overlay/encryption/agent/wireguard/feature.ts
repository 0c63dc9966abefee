import { hasTable } from "../../../../agent/cleanup/feature-tables.ts";
import { clusterFeature } from "../../../../agent/cluster/feature.ts";
import { isDcosMode } from "../../../../agent/config/dcos-mode.ts";
import type { Feature, RunningFeature } from "../../../../agent/feature.ts";
import type { Prefix } from "../../../../lib/address.ts";
import { hostFirewallFeature } from "../../../agent/host-firewall/feature.ts";
import { guardFeature } from "../../../guard/agent/feature.ts";
import { ENCRYPTION_TABLE, WIREGUARD_DEVICE } from "../../model.ts";
import type { EncryptedRouting } from "../../routing.ts";
import { encryptionFeature } from "../feature.ts";
import { bootBarrierFeature } from "./boot-barrier.ts";
import { markerPath } from "./marker.ts";
import type { EncryptedTunnel } from "./tunnel.ts";

export interface RunningWireguard extends RunningFeature {
  /** Returns the tunnels that the overlay must use, or undefined if the node has only VXLAN. */
  routing(): EncryptedRouting | undefined;
  /** Keeps open connections alive while the routes to `destinations` move between the tunnels. */
  preserveConnections(destinations: readonly Prefix[]): void;
}

/** The WireGuard device, its peers, and the choice of the tunnel for each peer. */
export const wireguardFeature: Feature<RunningWireguard> = {
  name: "wireguard",
  since: "0.3.0",
  async start(context) {
    const { config, kernel, files } = context;
    const control = context.get(encryptionFeature);
    let tunnel: EncryptedTunnel | undefined;
    const startTunnel = (): void => {
      // The module is loaded synchronously, so that no overlay pass runs without the routing of a new mode.
      const { EncryptedTunnel } = require("./tunnel.ts") as typeof import("./tunnel.ts");
      tunnel = new EncryptedTunnel({
        ...context,
        source: context.get(clusterFeature).source,
        input: () => control.input(),
        hasBootBarrier: () => context.get(bootBarrierFeature).isRaised(),
        requestGuard: (request) => context.get(guardFeature).request("wireguard", request),
        whenFirewallOpen: async () => context.find(hostFirewallFeature)?.whenOpen(),
        onRemoved: () => {
          tunnel = undefined;
        },
      });
      tunnel.stateChanged();
    };
    control.useReport(() => tunnel?.report());
    const hasResources = files.stat(markerPath(config.run_dir)) ?? kernel.link(WIREGUARD_DEVICE);
    const hasBarrier = hasTable(context, ENCRYPTION_TABLE);
    if (control.input() !== undefined || hasResources !== undefined || hasBarrier) startTunnel();
    return {
      usesTable: () => tunnel?.mayHaveBarrier === true,
      routing: () => tunnel?.routing,
      preserveConnections: (destinations) => tunnel?.preserveConnections(destinations),
      overlayApplied: (overlay) => tunnel?.overlayApplied(overlay),
      stateChanged() {
        if (tunnel !== undefined) tunnel.stateChanged();
        else if (control.input() !== undefined) startTunnel();
      },
      stop: () => tunnel?.stop(),
    };
  },
  tables: [ENCRYPTION_TABLE],
  resources: async (host) => (isDcosMode(host.config) ? [] : (await import("./resources.ts")).wireguardResources(host)),
};
