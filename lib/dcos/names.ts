/** The DNS zone for named virtual IPs, inherited from DC/OS. */
export const VIP_ZONE = "l4lb.thisdcos.directory";
/** One of the three zones of task names. A binding in it also covers the other two. */
export const TASK_ZONE = "containerip.dcos.thisdcos.directory";

/**
 * The interface to which virtual IPs are routed in each namespace. It keeps its DC/OS name because network managers on
 * DC/OS hosts are configured to ignore that name.
 */
export const VIP_DEVICE = "minuteman";
/** The alias that marks the interface as managed by the agent or the CNI plugin. */
export const VIP_DEVICE_ALIAS = "dcos-net l4lb";
/** The route protocol (RTPROT_*) that uniquely identifies virtual IP routes. */
export const VIP_ROUTE_PROTOCOL = 172;

/** Lies between the DNS addresses and the range of the `spartan` plugin. Each node's canary has its service there. */
export const CANARY_VIP = "198.51.100.8";

/** The DNS name of all DC/OS masters. */
export const ALL_MASTERS = "master.dcos.thisdcos.directory";

export const DEFAULT_MESOS_MASTER_PORT = 5050;

/** Contains one empty file for each role of a DC/OS host. */
export const DCOS_ROLES = "/etc/mesosphere/roles";

/** The framework name of layer 7 pools. A pool's virtual IP is `<pool>.dcos-net`. */
export const POOL_FRAMEWORK = "dcos-net";
