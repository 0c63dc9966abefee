import { StateSlot } from "../../../agent/http/state-slot.ts";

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

/** The body of `POST /v1/udp-flows`: a node counts its tracked UDP flows to a destination. */
export type UdpFlowsRequest = Omit<PeerProbeRequest, "sourcePort">;

export const MAX_FLOW_TARGETS = 256;

/** The response of `POST /v1/udp-flows`. */
export interface UdpFlowsBody {
  /** The number of flows by their destination address after NAT. */
  readonly targets: readonly { readonly address: string; readonly count: number }[];
  /** True if a program on the host has the port open. */
  readonly hasListener: boolean;
}

export const PEER_PROBE_STATE = new StateSlot<{
  probeFromPeer(request: PeerProbeRequest): Promise<PeerProbeBody>;
  countUdpFlows(request: UdpFlowsRequest): Promise<UdpFlowsBody>;
}>("peer-probe");
