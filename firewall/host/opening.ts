/** The container and cluster traffic that host firewalls must allow. */
export interface AllowedTraffic {
  /** Bridges and tunnel devices, in a stable order. A name may end in `*`. Traffic is allowed in both directions. */
  readonly links: readonly string[];
  /** Ports that receive traffic from other nodes. */
  readonly ports: readonly Port[];
  /** Links over which other hosts are reached. */
  readonly uplinks: readonly string[];
}

export interface Port {
  readonly protocol: "tcp" | "udp";
  readonly port: number;
}
