import { tryParseIp } from "../../lib/address.ts";
import type { NodeAddresses } from "./cluster-view.ts";

const PREFIX = "dcos-";

/** Returns the ID for a node imported from DC/OS, which identifies nodes by address. */
export function dcosNodeId(address: string): string {
  return `${PREFIX}${address}`;
}

/**
 * Extracts the address from an imported node's ID, or returns undefined for other IDs. This address keeps an imported
 * node reachable while the node still runs the DC/OS daemon and publishes no facts.
 */
export function dcosNodeAddress(id: string): NodeAddresses | undefined {
  const address = id.startsWith(PREFIX) ? tryParseIp(id.slice(PREFIX.length)) : undefined;
  return address?.family === 4 ? { address, address6: undefined } : undefined;
}

export function isDcosNodeId(id: string): boolean {
  return dcosNodeAddress(id) !== undefined;
}
