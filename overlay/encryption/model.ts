import type { NatPath, TunnelMode } from "../../cluster/networks/applied.ts";
import type { Link } from "../../kernel/kernel.ts";
import type { WireguardImplementation } from "../../kernel/links/wireguard.ts";

export const WIREGUARD_DEVICE = "dcos-wg";
/** The inet table that exists while encryption is required. */
export const ENCRYPTION_TABLE = "dcos_encryption";

/** Returns true for the kinds of links that the kernel module and wireguard-go create. */
export function isWireguardLink({ kind }: Pick<Link, "kind">): boolean {
  return kind === "wireguard" || kind === "tun";
}

/** The input of the WireGuard data path. */
export interface EncryptionInput {
  readonly mode: TunnelMode;
  /** The UDP port on every node. */
  readonly port: number;
  /** 32 bytes. Undefined while the key cannot be stored. */
  readonly privateKey: Uint8Array | undefined;
  /** Verified public keys by node ID. */
  readonly peers: ReadonlyMap<string, Uint8Array>;
  /** The IDs of removed nodes, which get no route through either tunnel. */
  readonly revoked: ReadonlySet<string>;
  /** The IDs of nodes whose key contradicts their pinned identity, or whose pin is no longer trusted. */
  readonly distrusted: ReadonlySet<string>;
  /** Absent if no node is behind NAT. */
  readonly nat?: NatInput;
}

export interface NatInput {
  /** True if this node must keep its router's NAT mappings open. */
  readonly isMasqueraded: boolean;
  /** The paths to the other nodes behind NAT, by node ID. */
  readonly paths: ReadonlyMap<string, NatPath>;
}

export type TunnelKind = "wireguard" | "vxlan";

export interface PeerReport {
  /** The tunnel that carries traffic to the peer. `none` means that the traffic is dropped. */
  readonly route: TunnelKind | "none";
  /** True if the peer answers probes that are sent through WireGuard. */
  readonly isAnswering: boolean;
  /** The tunnel through which the peer's last answer arrived, which is the peer's route to this node. */
  readonly returnRoute: TunnelKind | undefined;
  /** In Unix milliseconds. */
  readonly lastHandshake: number | undefined;
}

export interface EncryptionProblem {
  readonly cause: string;
  readonly remedy: string;
}

/** The state of the WireGuard data path. */
export interface EncryptionReport {
  /** The mode that the kernel has. `off` means that the device remains only because a peer still sends through it. */
  readonly mode: TunnelMode | "off";
  /** Undefined if there is no device. */
  readonly implementation: WireguardImplementation | undefined;
  readonly problem: EncryptionProblem | undefined;
  /** Set if the device works, but on a slow version of wireguard-go. */
  readonly notice?: EncryptionProblem;
  /** Every other node of the overlay, by node ID. */
  readonly peers: ReadonlyMap<string, PeerReport>;
}
