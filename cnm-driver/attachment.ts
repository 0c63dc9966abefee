import { formatIp, parsePrefix } from "../lib/address.ts";
import { hostVethName } from "./endpoint-link.ts";
import type { EndpointRecord, NetworkRecord } from "./record.ts";

/** A container's membership in an overlay, from Docker's Join call until its Leave call. */
export interface JoinedEndpoint {
  readonly endpointId: string;
  /**
   * The container's network namespace. Docker 20.10 creates it only after the container's first Join call. Undefined
   * if the endpoint was joined by a release that did not record it.
   */
  readonly namespacePath: string | undefined;
  /** The name of the veth pair's host end. */
  readonly hostLink: string;
  /** The overlay's name. */
  readonly network: string;
  /** Addresses without a prefix length. */
  readonly addresses: readonly string[];
}

/** Receives the attachments of containers. Both methods may be called repeatedly for one endpoint. */
export interface AttachmentObserver {
  /** Delays the container's start for a limited time. A rejection is logged, and the container still starts. */
  attach(attachment: JoinedEndpoint): Promise<void>;
  detach(endpointId: string): void;
  /** Returns true if Docker has discarded the endpoint's namespace, which the observer may still keep alive. */
  isAbandoned?(endpointId: string): boolean;
}

/** Returns undefined if the endpoint is not joined or is on a host-local network. */
export function toAttachment(network: NetworkRecord, endpoint: EndpointRecord): JoinedEndpoint | undefined {
  if (!endpoint.joined || network.isLocal === true) return undefined;
  return {
    endpointId: endpoint.id,
    namespacePath: endpoint.sandbox,
    hostLink: hostVethName(endpoint.id),
    network: network.overlay,
    addresses: endpoint.addresses.map((address) => formatIp(parsePrefix(address).ip)),
  };
}
