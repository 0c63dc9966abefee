import type { DiagnosisRule } from "../../agent/health/rule.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";
import type { LocalNetworkEntry } from "../../overlay/api/networks.ts";
import { describeLocalNetwork } from "../local-network-finding.ts";

/** The Podman networks of the dcos driver that are probably not what their users expect. */
export interface PodmanNetworks {
  readonly local: readonly Omit<LocalNetworkEntry, "containers">[];
  /** `effect` describes the fields that the driver ignores, or that have another meaning than in Podman. */
  readonly differing: readonly { readonly name: string; readonly effect: string }[];
}

export interface PodmanObservations {
  readonly podmanNetworks?: Partial<PodmanNetworks> | undefined;
}

export const PODMAN_NETWORKS = new StateSlot<{
  current(): PodmanNetworks;
  /** Reads Podman's definitions again. */
  listLocal(): readonly LocalNetworkEntry[];
}>("podman");

export const PODMAN_RULES: readonly DiagnosisRule<PodmanObservations>[] = [
  {
    kind: "podman-network-local",
    severity: "notice",
    area: "application",
    find: ({ podmanNetworks }) =>
      (podmanNetworks?.local ?? []).map((network) => describeLocalNetwork("Podman", network)),
  },
  {
    kind: "podman-network-option",
    severity: "notice",
    area: "application",
    *find({ podmanNetworks }) {
      for (const { name, effect } of podmanNetworks?.differing ?? []) {
        yield {
          object: `Podman network ${name}`,
          cause: effect,
          remedy: "if you did not intend this, remove the network and create it again without this option",
        };
      }
    },
  },
];
