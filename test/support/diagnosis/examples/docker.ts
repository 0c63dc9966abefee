import type { AttachmentObservations } from "../../../../containers/attachments/rules.ts";
import type { DockerObservations } from "../../../../containers/docker/rules.ts";
import type { PodmanObservations } from "../../../../containers/netavark/rules.ts";
import { PODMAN_EXAMPLES } from "./podman.ts";

export type EngineObservations = DockerObservations & PodmanObservations & AttachmentObservations;

const command = "docker network rm shop && docker network create --driver dcos --ipam-driver null -o network=shop shop";

/** Observations that trigger the findings about Docker and Podman networks. */
export const DOCKER_EXAMPLES = {
  "docker-network-local": [
    {
      dockerNetworks: {
        local: [{ name: "shop", subnets: ["172.18.0.0/16"], internal: false, containers: 1, command }],
      },
    },
  ],
  "docker-network-shared": [false, true].map((isExposed) => ({
    dockerNetworks: { shared: [{ name: "shop", overlay: "dcos", others: ["dcos"], isExposed, command }] },
  })),
  ...PODMAN_EXAMPLES,
  "task-detached": [{ outdatedFileTasks: [{ name: "api.billing", address: "10.240.0.77" }] }],
  "podman-labels-unread": [
    {
      podmanNotice:
        "the labels of Podman containers are not read, because /run/podman/podman.sock accepts no connections",
    },
  ],
};
