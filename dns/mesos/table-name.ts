/** The table of client-filter.ts. The name has its own file, because every node loads the feature's definition. */
export const MESOS_DNS_TABLE = "dcos_mesos_dns";
