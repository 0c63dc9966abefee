// These nftables tables can outlive the release that created them, until the container stops or the host reboots.

/** In containers: the redirects of an agent that answered DNS queries itself, up to 0.3.0, and of its standby. */
export const LEFTOVER_NAME_TABLES: readonly string[] = ["dcos_names", "dcos_names_standby"];

/** `migrate` of release a5a9f4e paused DNS with this table, and left it behind if it was killed. */
export const LEFTOVER_MIGRATION_TABLE = "dcos_net_migration";
