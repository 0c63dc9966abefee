import { truncateList } from "../../../lib/log.ts";
import { subjectsOf } from "../finding.ts";
import type { DiagnosisRule } from "../rule.ts";

const MAX_NODES_SHOWN = 10;

export interface SettingsObservation {
  /** The reason that the last reload was rejected. */
  readonly problem?: string | undefined;
  readonly pendingRestart?: readonly string[];
  /** Cluster-wide settings whose local value is ignored. The local value has never been in effect on this node. */
  readonly ignored?: readonly { key: string; origin: string; local: string | number; cluster: string | number }[];
  /** Nodes that allocate virtual IPs outside this node's pool. */
  readonly mismatches?: readonly { node: string; name: string; key: string; address: string; pool: string }[];
}

export interface NetworkObservation {
  /** The entries of overlay_network_file that are not in effect. `problem` is set if the leader rejected them. */
  readonly file?: { readonly path: string; readonly entries: readonly string[]; readonly problem?: string } | undefined;
  readonly conflicts?: readonly { readonly overlay: string | undefined; readonly problem: string }[];
  /** Names of the nodes that cannot use the cluster's closed networks. */
  readonly olderNodes?: readonly string[];
  /** The static addresses that several nodes have. `holders` describes the containers, starting with the winner. */
  readonly duplicates?: readonly { readonly address: string; readonly holders: readonly string[] }[];
}

export interface SettingsObservations {
  readonly settings?: SettingsObservation;
}

export interface NetworkObservations {
  readonly networks?: NetworkObservation;
}

export const SETTINGS_RULES: readonly DiagnosisRule<SettingsObservations>[] = [
  {
    kind: "settings-invalid",
    severity: "degraded",
    *find({ settings }) {
      if (settings?.problem === undefined) return;
      yield {
        object: "settings",
        cause: `the reload was rejected, so the previous settings remain in effect: ${settings.problem}`,
        remedy: "correct the settings, then run `dcos-net config check` and `systemctl reload dcos-net-agent`",
      };
    },
  },
  {
    kind: "settings-need-restart",
    severity: "notice",
    *find({ settings }) {
      const keys = settings?.pendingRestart ?? [];
      if (keys.length === 0) return;
      yield {
        object: "settings",
        cause: `these changed settings need a restart: ${keys.join(", ")}`,
        remedy: "restart the agent: `systemctl restart dcos-net-agent`",
      };
    },
  },
  {
    kind: "setting-ignored",
    severity: "notice",
    *find({ settings }) {
      for (const { key, origin, local, cluster } of settings?.ignored ?? []) {
        yield {
          object: `setting ${key}`,
          cause: `${origin} sets ${JSON.stringify(local)}, but the cluster's value ${JSON.stringify(cluster)} is in effect`,
          remedy: `remove the local value and reload the agent, or apply the local value to all nodes: \`dcos-net config set ${key} ${JSON.stringify(local)}\``,
        };
      }
    },
  },
  {
    kind: "setting-mismatch",
    severity: "degraded",
    *find({ settings }) {
      for (const { node, name, key, address, pool } of settings?.mismatches ?? []) {
        yield {
          object: `${key} on node ${name}`,
          cause: `${name} allocated the virtual IP ${address}, which is outside this node's pool, so the virtual IP's name resolves to different addresses on the two nodes`,
          remedy: `upgrade ${name}, or set ${key} to ${JSON.stringify(pool)} there and restart its agent`,
          owner: node,
        };
      }
    },
  },
];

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
    kind: "network-unsupported",
    severity: "notice",
    *find({ networks }) {
      const names = networks?.olderNodes ?? [];
      if (names.length === 0) return;
      yield {
        object: "closed networks",
        cause: `these nodes run an older release and cannot use closed networks: ${truncateList(names, MAX_NODES_SHOWN).join(", ")}`,
        remedy: "upgrade the nodes",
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
          cause: `several containers have this static address: ${truncateList(holders, MAX_NODES_SHOWN).join(", ")}; these nodes reach their own container, and other nodes reach the first one`,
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
