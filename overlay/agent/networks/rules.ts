import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { formatList } from "../../../lib/log.ts";

export interface NetworkObservation {
  /** The entries of overlay_network_file that are not in effect. `problem` is set if the leader rejected them. */
  readonly file?: { readonly path: string; readonly entries: readonly string[]; readonly problem?: string } | undefined;
  readonly conflicts?: readonly { readonly overlay: string | undefined; readonly problem: string }[];
  /** The static addresses that several nodes have. `holders` describes the containers, starting with the winner. */
  readonly duplicates?: readonly { readonly address: string; readonly holders: readonly string[] }[];
}

export interface NetworkObservations {
  readonly networks?: NetworkObservation;
}

export const NETWORK_RULES: readonly DiagnosisRule<NetworkObservations>[] = [
  {
    kind: "network-file-not-applied",
    severity: "notice",
    *find({ networks }) {
      if (networks?.file === undefined) return;
      const { path, entries, problem } = networks.file;
      yield problem === undefined
        ? {
            object: path,
            cause: `these entries differ from the cluster definition and are not in effect: ${entries.join(", ")}`,
            remedy:
              "make the file match `dcos-net network ls`, or remove the overlay_network_file setting; then reload the agent",
          }
        : {
            object: path,
            severity: "degraded",
            cause: `the leader rejected the changes to ${entries.join(", ")}: ${problem}`,
            remedy:
              "fix the reported problem, or undo your changes to the file and run `systemctl reload dcos-net-agent`",
          };
    },
  },
  {
    kind: "static-address-duplicate",
    severity: "degraded",
    *find({ networks }) {
      for (const { address, holders } of networks?.duplicates ?? []) {
        yield {
          object: `address ${address}`,
          cause: `several containers have this static address: ${formatList(holders)}; these nodes reach their own container, and other nodes reach the first one`,
          remedy: "stop all but one of the containers",
        };
      }
    },
  },
  {
    kind: "network-conflict",
    severity: "degraded",
    *find({ networks }) {
      for (const { overlay, problem } of networks?.conflicts ?? []) {
        yield {
          object: overlay === undefined ? "tunnel endpoints" : `network ${overlay}`,
          ...(overlay !== undefined && { subjects: subjectsOf("network", overlay) }),
          cause: `the stored definition conflicts with the networks in effect: ${problem}`,
          remedy:
            overlay === undefined
              ? "correct the vtep keys in the leader's overlay_network_file, and reload its agent"
              : `run \`dcos-net network rm ${overlay}\`, then create the network with another range`,
        };
      }
    },
  },
];
