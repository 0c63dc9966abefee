import { UNIT_DIRECTORY } from "./migration.ts";

// While a cluster has unmigrated hosts, each migrated host runs the DC/OS daemon as a publisher: the daemon shares the
// host's tasks with the unmigrated hosts, but serves no DNS and programs no virtual IPs.

export const PUBLISHER_UNIT = "dcos-net-publisher.service";
export const PUBLISHER_UNIT_FILE = `${UNIT_DIRECTORY}/${PUBLISHER_UNIT}`;
/** The publisher's HTTP port on loopback. The agent takes over the daemon's usual port. */
export const PUBLISHER_API_PORT = 62_081;

/** Returns the file whose existence prevents the publisher from starting. */
export function publisherOffPath(stateDir: string): string {
  return `${stateDir}/publisher.off`;
}
