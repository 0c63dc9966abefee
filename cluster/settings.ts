import type { TaskSettings } from "../inventory/adapters/settings.ts";
import type { ProfileSetting } from "../lib/dcos/profile.ts";
import type { NatSettings } from "./nat/support.ts";

// All settings in this file are described in docs/reference/settings.md.

/** The settings that determine which layer 7 pools the node serves. */
export interface L7Settings {
  readonly l7: "on" | "off";
  readonly l7_groups: string;
  readonly l7_templates: "on" | "off";
  readonly l7_pool_roles: string;
  readonly l7_pool_attributes: string;
}

/** Settings for a node in a static cluster. */
export interface StaticSettings extends TaskSettings, L7Settings {
  readonly nodes_file: string;
  readonly state_dir: string;
  readonly data_dir: string;
}

/** Settings of a host that was migrated from DC/OS. */
export interface DcosSettings extends ProfileSetting {
  readonly dcos_publisher: "on" | "off";
  readonly dcos_masters: string;
  readonly dcos_exhibitor: string;
  readonly dcos_overlay: "on" | "off";
}

/** Settings for a node that uses gossip. */
export interface MemberSettings extends TaskSettings, L7Settings, DcosSettings, NatSettings {
  readonly role: "master" | "agent";
  readonly state_dir: string;
  readonly data_dir: string;
  readonly cluster_secret_file: string;
  readonly old_cluster_secret_file: string;
  readonly cluster_identity: string;
  readonly join: string;
  readonly join_defaults: string;
  readonly advertise_address: string;
  readonly gossip_address: string;
  readonly gossip_port: number;
  readonly overlay_network_file: string;
  readonly overlay_subnets: "by-role" | "yes" | "no";
  readonly overlay_store: string;
  readonly overlay_mtu: number;
  readonly vxlan_vni: number;
  readonly vxlan_port: number;
  /** Used here only in join responses, because the pools must match on all nodes. */
  readonly l4lb_pool: string;
  readonly l4lb_pool6: string;
  /** Used here only to announce Mesos-DNS. Absent if the agent has no DNS feature. */
  readonly dns?: string;
  readonly mesos_dns?: string;
}

/** Returns true if the settings name the masters of a DC/OS cluster. */
export function hasDcosMasters(config: Pick<DcosSettings, "dcos_masters" | "dcos_exhibitor">): boolean {
  return config.dcos_masters !== "" || config.dcos_exhibitor !== "";
}
