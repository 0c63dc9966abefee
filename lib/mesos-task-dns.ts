/**
 * The name servers for Mesos tasks. The agent writes them to a file that the CNI configurations name, so that networks
 * whose configuration the agent does not manage also follow its settings.
 */
export interface MesosTaskDns {
  readonly nameservers: readonly string[];
  /** The interface that has the addresses of `nameservers`. Empty if the operator assigns them. */
  readonly device: string;
  /** The networks to which Mesos applies `--default_container_dns`. Absent while its flags are unknown. */
  readonly exceptNetworks?: readonly string[] | undefined;
}

/** In `exceptNetworks`, stands for every network. It is not a valid network name. */
export const ALL_NETWORKS = "*";
export const MAX_TASK_DNS_BYTES = 256 * 1024;

/** The file survives a reboot, after which Mesos can start a task before the agent has read its flags again. */
export function mesosTaskDnsPath(stateDir: string): string {
  return `${stateDir}/mesos-task-dns.json`;
}
