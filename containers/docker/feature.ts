import { removeUnused } from "../../agent/cleanup/resource.ts";
import { CACHED_VERDICTS } from "../../agent/contracts/packet-path.ts";
import type { Feature } from "../../agent/feature.ts";
import { bootId } from "../../agent/host/process.ts";
import { getJson } from "../../agent/http/route-builders.ts";
import { formatIp } from "../../lib/address.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { CONTAINER_ENGINE } from "../../overlay/agent/inputs.ts";
import { NETWORKS_STATE } from "../../overlay/agent/state.ts";
import { PODMAN_NETWORKS } from "../netavark/rules.ts";
import { isOwner, recordOwnership, releaseOwnership } from "./ownership.ts";
import { DOCKER_RULES, USER_NETWORKS } from "./rules.ts";
import { DOCKER_SETTINGS } from "./settings.ts";
import type { DockerService } from "./start.ts";

declare module "../../agent/status/status-file.ts" {
  interface AgentStatus {
    /** Set until the Docker networks of all overlays can be used, or have failed. */
    readonly isDockerPending?: true;
  }
}

/** The Docker network and IPAM driver. */
export const dockerFeature: Feature<DockerService> = {
  name: "docker",
  settings: DOCKER_SETTINGS,
  isEnabled: (config) => config.docker === "on",
  async start(context) {
    const { startDocker } = await import("./start.ts");
    await context.retries.attempt("record that the Docker driver is enabled", () => recordOwnership(context));
    return startDocker({
      onRestored: () =>
        void CACHED_VERDICTS.read(context.state)
          ?.retire()
          .catch(() => {}),
      ...context,
      bootId: bootId(),
      createClusterNetwork: (request) => NETWORKS_STATE.get(context.state).change({ action: "ensure", ...request }),
      checkStaticAddress: (overlay, ip) => NETWORKS_STATE.get(context.state).checkStaticAddress(overlay, formatIp(ip)),
    });
  },
  async disable(context) {
    const { log } = context;
    if (!profileOf(context.config).containers || !isOwner(context)) return;
    const { dockerResources } = await import("./resources.ts");
    // Keep user-created networks, because the agent could not recreate them if the driver is enabled again.
    await removeUnused(await dockerResources(context, log, { keepUserNetworks: true }), log);
    releaseOwnership(context);
  },
  routes: (state) => [
    getJson("/v1/local-networks", async () => {
      const networks = USER_NETWORKS.read(state);
      await networks?.refresh();
      return [...(networks?.current().local ?? []), ...(PODMAN_NETWORKS.read(state)?.listLocal() ?? [])];
    }),
  ],
  status: { read: ({ state }) => (CONTAINER_ENGINE.read(state)?.isPending() ? { isDockerPending: true } : {}) },
  findings: { rules: DOCKER_RULES, observe: (state) => ({ dockerNetworks: USER_NETWORKS.read(state)?.current() }) },
  resources: async (host, log) => (await import("./resources.ts")).dockerResources(host, log),
};
