import { type MastersMember, nodeFact } from "./context.ts";

/** The random part of a generated node ID, which follows the hostname. */
const ID_SUFFIX = /-[0-9a-f]{12}$/;

/**
 * Returns true if two nodes have the same hostname. A shared address alone does not identify a reinstalled host,
 * because DHCP can reassign the address of a disconnected host whose containers still run. If gossip has expired a
 * node's fact, the hostnames in the node IDs are compared.
 */
export function haveSameHostname(member: MastersMember, a: string, b: string): boolean {
  const [nameA, nameB] = [a, b].map((id) => nodeFact(member, id)?.body.name);
  if (nameA !== undefined && nameB !== undefined) return nameA === nameB;
  return a.replace(ID_SUFFIX, "") === b.replace(ID_SUFFIX, "");
}
