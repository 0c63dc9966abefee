/** The container and cluster traffic that host firewalls must allow. */
export interface AllowedTraffic {
  /** Bridges and tunnel devices, in a stable order. A name may end in `*`. Forwarding is allowed in both directions. */
  readonly links: readonly string[];
  /** The only destinations on this host that `links` may reach, apart from ICMP. */
  readonly services: readonly HostService[];
  /** False while the list of services may lack some, such as after a start. No service is then removed. */
  readonly isComplete: boolean;
  /** The backends of virtual IPs on Docker's default bridge, which is otherwise closed to `links`. */
  readonly bridgeBackends: readonly HostService[];
  /** Ports that receive traffic from other nodes. */
  readonly ports: readonly Port[];
  /** Links over which other hosts are reached. */
  readonly uplinks: readonly string[];
}

export interface Port {
  readonly protocol: "tcp" | "udp";
  readonly port: number;
}

/** A port on one or all of the host's addresses, or all ports of a subnet. Addresses are canonical. */
export type HostService = (Port & { readonly address?: string }) | { readonly address: string; readonly port?: never };

/** Allows only the forwarding for some bridges, for a caller that leaves the other entries to the agent. */
export function openLinksOnly(links: readonly string[]): AllowedTraffic {
  return { links, services: [], isComplete: false, bridgeBackends: [], ports: [], uplinks: [] };
}
