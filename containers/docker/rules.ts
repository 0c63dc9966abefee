import type { DiagnosisRule } from "../../agent/health/rule.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";
import { formatList } from "../../lib/log.ts";
import { describeLocalNetwork } from "../local-network-finding.ts";
import type { UserNetworks } from "./user-networks.ts";

export interface DockerObservations {
  readonly dockerNetworks?: Partial<UserNetworks> | undefined;
}

export const USER_NETWORKS = new StateSlot<{
  current(): UserNetworks;
  /** Resolves once `current` includes the networks that were just created, or after a short time. */
  refresh(): Promise<void>;
}>("docker");

export const DOCKER_RULES: readonly DiagnosisRule<DockerObservations>[] = [
  {
    kind: "docker-network-local",
    severity: "notice",
    area: "application",
    find: ({ dockerNetworks }) =>
      (dockerNetworks?.local ?? []).map((network) => describeLocalNetwork("Docker", network)),
  },
  {
    kind: "docker-network-shared",
    severity: "notice",
    area: "application",
    *find({ dockerNetworks }) {
      for (const { name, overlay, others, isExposed, command } of dockerNetworks?.shared ?? []) {
        const effect = isExposed
          ? "--internal does not keep the overlay's other containers out"
          : "their containers reach each other";
        const neighbors = others.length === 0 ? "" : ` with ${formatList(others)}`;
        yield {
          object: `Docker network ${name}`,
          cause: `the network shares one subnet of overlay ${overlay}${neighbors}, so ${effect}`,
          remedy: `for a separate network, remove the network's containers and run \`${command}\``,
          ...(isExposed && { severity: "failing", impact: "other containers can reach the internal network" }),
        };
      }
    },
  },
];
