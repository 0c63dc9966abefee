import { clusterFeature } from "../../../agent/cluster/feature.ts";
import { PEER_PORTS } from "../../../agent/contracts/packet-path.ts";
import { DirectoryChanges } from "../../../agent/directory-changes.ts";
import type { Feature, RunningFeature } from "../../../agent/feature.ts";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import { memoUntilChange } from "../../../lib/collections/memo.ts";
import { CONTAINER_ENGINE } from "../inputs.ts";
import { listPortMapperBridges } from "./mapped-bridges.ts";
import type { HostFirewall } from "./start.ts";

declare module "../../../agent/status/status-file.ts" {
  interface AgentStatus {
    /** Set until the agent has tried to open the host's firewall for the other nodes. */
    readonly isFirewallPending?: true;
  }
}

const HOST_FIREWALL = new StateSlot<Pick<HostFirewall, "isPending">>("host_firewall");

/** Allows cluster and container traffic through firewalld, ufw and iptables. */
export const hostFirewallFeature: Feature<RunningFeature & Pick<HostFirewall, "whenOpen" | "hasTried">> = {
  name: "host_firewall",
  needs: [clusterFeature],
  isEnabled: (config) => config.host_firewall === "on",
  async start(context) {
    const { config, files } = context;
    const { source } = context.get(clusterFeature);
    const docker = CONTAINER_ENGINE.read(context.state);
    const [{ startHostFirewall }, { followHostServices }] = await Promise.all([
      import("./start.ts"),
      import("./services.ts"),
    ]);
    const changes = new DirectoryChanges(context, config.cni_dir);
    const listMappedBridges = memoUntilChange(changes, () => listPortMapperBridges(files, config.cni_dir));
    const firewall = startHostFirewall({
      ...context,
      services: followHostServices(context, source),
      peerPorts: PEER_PORTS.list(context.features).flatMap((list) => list(config)),
      otherBridges: () => [...(docker?.bridges() ?? []), ...listMappedBridges()],
    });
    if (docker !== undefined) context.own(docker.delayJoins(firewall.whenOpen));
    context.own(source.facts.view.subscribe(firewall.followServices));
    return {
      state: HOST_FIREWALL.provide(() => firewall),
      overlayApplied: ({ cluster, networks, encryption }) =>
        firewall.update(cluster, networks, source.self.addresses, encryption?.port),
      stateChanged: firewall.followServices,
      reload: firewall.followServices,
      whenOpen: firewall.whenOpen,
      hasTried: firewall.hasTried,
      stop: () => firewall.stop().finally(() => changes.close()),
    };
  },
  status: { read: ({ state }) => (HOST_FIREWALL.read(state)?.isPending() ? { isFirewallPending: true } : {}) },
  resources: async (host) => (await import("./resources.ts")).firewallResources(host),
  resourcesNeed: "nftables",
};
