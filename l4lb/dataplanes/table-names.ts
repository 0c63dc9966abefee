/** The inet table of the nftables data plane. */
export const L4LB_TABLE = "dcos_l4lb";

/** The inet table that supports the IPVS data plane. */
export const IPVS_TABLE = "dcos_l4lb_ipvs";
