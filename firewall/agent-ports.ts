/** The name and alias of the host end of the canary's veth pair, and its container ID in firewall entries. */
export const CANARY_NAME = "dcos-net-canary";

/** The host ends of the links that probe direct routes have this name, followed by a digit. */
export const PROBE_LINK_PREFIX = "dcos-net-probe";

/** The VXLAN device that carries a network's multicast has this name, followed by its identifier. */
export const MULTICAST_PORT_PREFIX = "dcos-mc-";

export function isMulticastPort({ name }: { readonly name: string }): boolean {
  return name.startsWith(MULTICAST_PORT_PREFIX);
}

/** Returns true for the agent's own bridge ports, which do not count as containers. */
export function isAgentPort(link: { readonly name: string }): boolean {
  return link.name === CANARY_NAME || link.name.startsWith(PROBE_LINK_PREFIX) || isMulticastPort(link);
}
