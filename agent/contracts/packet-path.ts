import type { HostService } from "../../firewall/host/opening.ts";
import type { Tuple } from "../../kernel/conntrack/linux.ts";
import type { RawRules } from "../../kernel/packet-path/raw-rules.ts";
import type { Config } from "../config/config.ts";
import { ExtensionPoint } from "../extension-point.ts";
import { StateSlot } from "../http/state-slot.ts";

// Features that cannot import each other still handle the same packets, and must allow for each other's rules.

/** Rules that the VXLAN filter runs in its base chains while it has them, which saves their owner its own. */
export interface GuestRules {
  readonly rules: RawRules;
  readonly setHosted: (isHosted: boolean) => void;
}

export const GUEST_RULES = new StateSlot<GuestRules>("guest rules");

/** Returns true if the feature has enabled NAT in nftables. */
export const NAT_USERS = new ExtensionPoint<(state: object) => boolean>();

/** The flow cache, which repeats the verdicts of nftables for flows that conntrack does not know. */
export interface CachedVerdicts {
  /**
   * Call this after a rule has become stricter for traffic within a network. It resolves once conntrack has the flows
   * of these addresses, or all flows by default, and nftables judges their next packets.
   */
  retire(addresses?: ReadonlySet<string>): Promise<void>;
  /** Returns true if the cache has the flow whose client sends this tuple. */
  carries(tuple: Tuple): boolean;
}

export const CACHED_VERDICTS = new StateSlot<CachedVerdicts>("cached verdicts");

/**
 * Lists the feature's destinations on this host, which containers must reach through the host's firewall. Returns
 * undefined while they are unknown.
 */
export const HOST_SERVICES = new ExtensionPoint<
  (state: object, config: Config) => readonly HostService[] | undefined
>();

/** Lists the TCP and UDP ports on which the feature serves other nodes. It must refuse all other clients. */
export const PEER_PORTS = new ExtensionPoint<(config: Config) => readonly number[]>();

/** True if no packet for another node may leave the host in plaintext. */
export const REQUIRES_ENCRYPTION = new StateSlot<boolean>("encryption required");

/** True while a running HAProxy lacks a change, such as the source addresses that select the tunnel. */
export const HAS_PENDING_PROXY = new StateSlot<boolean>("pending HAProxy change");

/** True if the host filters the traffic of a closed network. */
export const HAS_CLOSED_NETWORK = new StateSlot<boolean>("closed network");

/** Returns true if a rule would refuse or record a connection to a container's address. */
export const RESTRICTS_INGRESS = new StateSlot<(address: string) => boolean>("ingress restrictions");
