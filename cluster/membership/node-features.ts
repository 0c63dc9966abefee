import { DRAIN_FEATURE } from "../definition/kinds/drain.ts";
import { POLICY_FEATURE, POLICY_SERVICE_FEATURE } from "../definition/kinds/policy.ts";
import { DEFINITION_FEATURE } from "../definition/support.ts";
import { listEncryptionFeatures } from "../encryption/support.ts";
import { NAT_FEATURE } from "../nat/support.ts";

/** Announced by nodes whose release has a canary, even while it is turned off. */
export const CANARY_FEATURE = "canary";

/** A node lists this feature in its node fact if it has these rules. Older releases check only overlay bridges. */
export const ISOLATION_FEATURE = "isolation";

/** Announced by nodes that list their UDP flows for a node of release 0.4.0 whose conntrack was flushed. */
const UDP_FLOWS_FEATURE = "udp-flows";

/** Announced by nodes whose release can receive the multicast of project networks. */
export const MULTICAST_FEATURE = "multicast";

/** Announced by nodes whose release can lead with a store in etcd. */
export const ETCD_FEATURE = "etcd";

/** Announced while `mesos_dns` is on, so that other nodes can tell turning it off from an outage. */
export const MESOS_DNS_FEATURE = "mesos-dns";

/** Returns the optional features that this node announces in its node fact. */
export function listNodeFeatures(config: {
  readonly migration_mode: string;
  readonly dns?: string;
  readonly mesos_dns?: string;
}): string[] {
  // The DC/OS mode does not use nftables.
  const optional =
    config.migration_mode === "dcos"
      ? []
      : [POLICY_FEATURE, CANARY_FEATURE, NAT_FEATURE, UDP_FLOWS_FEATURE, MULTICAST_FEATURE];
  return [
    DEFINITION_FEATURE,
    DRAIN_FEATURE,
    ETCD_FEATURE,
    ISOLATION_FEATURE,
    POLICY_SERVICE_FEATURE,
    ...listEncryptionFeatures(config),
    ...optional,
    ...(config.dns === "on" && config.mesos_dns === "on" ? [MESOS_DNS_FEATURE] : []),
  ];
}
