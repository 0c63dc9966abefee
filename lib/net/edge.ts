/** All connections from one client address to one destination that the same backend serves. Addresses are canonical. */
export interface Edge {
  readonly protocol: "tcp" | "udp";
  /** The address of a container on this node, or of the node itself. */
  readonly client: string;
  /** The address and port that the client used, such as a virtual IP. */
  readonly destination: string;
  readonly port: number;
  /** The address after this node's translation. It equals the destination for direct traffic. */
  readonly backend: string;
}

export interface EdgeCounts {
  /** New TCP connections or UDP flows. */
  readonly attempts: number;
  /** TCP connections that the server accepted, or UDP flows that received a reply. */
  readonly accepted: number;
  /** TCP attempts that were answered with a reset. An attempt that is neither accepted nor reset had no answer. */
  readonly resets: number;
  /** Bytes from the client, including IP headers. Packets are sampled, so this is an estimate. */
  readonly sentBytes: number;
  /** Bytes to the client, estimated in the same way. */
  readonly receivedBytes: number;
}
