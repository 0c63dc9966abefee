/** Outer IPv4 (20), UDP (8), VXLAN (8) and inner Ethernet (14) headers: RFC 7348 section 5. */
const OVERHEAD_IPV4 = 50;
/** Overhead with a 40-byte outer IPv6 header. */
const OVERHEAD_IPV6 = 70;
/** WireGuard's header and authentication tag (32) replace the VXLAN and Ethernet headers (22). */
const WIREGUARD_EXTRA_OVERHEAD = 10;
/** The DC/OS container MTU: 1500 minus headroom for VXLAN and cloud provider encapsulation. */
export const DEFAULT_MTU = 1420;
/** The MTU of the DC/OS tunnel device without `vtep_mtu`. It is independent of the containers' MTU. */
export const DCOS_TUNNEL_MTU = 1500;
/** RFC 8200 section 5. The kernel disables IPv6 on a link with a lower MTU. */
export const MIN_MTU_IPV6 = 1280;
/** Minimum overlay MTU in bytes, as in DC/OS. */
export const MIN_MTU = 552;
/** Maximum IP packet size in bytes (RFC 791 section 3.1). */
export const MAX_MTU = 65_535;

export interface MtuInput {
  /** The configured MTU, which takes precedence. */
  readonly override: number | undefined;
  /** MTU of the underlay link. Undefined if no link has the node's address. */
  readonly link: number | undefined;
  /** The lowest known path MTU to any peer. */
  readonly path: number | undefined;
  /** Family of the outer packets. */
  readonly underlay: 4 | 6;
  /** True if the packets must also fit into WireGuard. */
  readonly isEncrypted?: boolean;
}

export interface MtuChoice {
  /** Overlay MTU in bytes. */
  readonly mtu: number;
  /** Explains the calculation in status output and logs. */
  readonly reason: string;
}

/**
 * Computes an overlay MTU that leaves room for encapsulation. The tunnel never fragments, so oversized packets are
 * silently lost if ICMP is filtered.
 */
export function overlayMtu({ override, link, path, underlay, isEncrypted }: MtuInput): MtuChoice {
  if (override !== undefined) return { mtu: override, reason: `${override} as configured` };
  if (link === undefined)
    return { mtu: DEFAULT_MTU, reason: `${DEFAULT_MTU}, the default: no link has this node's address` };
  const overhead = (underlay === 4 ? OVERHEAD_IPV4 : OVERHEAD_IPV6) + (isEncrypted ? WIREGUARD_EXTRA_OVERHEAD : 0);
  const [limit, source] = path !== undefined && path < link ? [path, "path"] : [link, "link"];
  const payloadMtu = limit - overhead;
  if (payloadMtu < MIN_MTU) {
    return { mtu: MIN_MTU, reason: `${MIN_MTU}, the minimum: ${source} MTU ${limit} leaves only ${payloadMtu}` };
  }
  return {
    mtu: payloadMtu,
    reason: `${payloadMtu} = ${source} MTU ${limit} - ${overhead} for ${isEncrypted ? "WireGuard" : "VXLAN"} over IPv${underlay}`,
  };
}
