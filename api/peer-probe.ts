/** The body of `POST /v1/probes`: another node connects to an address of this node. */
export interface PeerProbeRequest {
  /** The ID of the node that connects. */
  readonly node: string;
  readonly address: string;
  readonly port: number;
  /** Lets the caller capture the connection. If omitted, the kernel chooses a port. */
  readonly sourcePort?: number | undefined;
}

/** The response of `POST /v1/probes`. */
export interface PeerProbeBody {
  /** `connected`, `no answer` or an errno name. */
  readonly result: string;
  readonly milliseconds: number;
}
