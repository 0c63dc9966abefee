import { NetError } from "../../lib/error.ts";
import { formatList, truncateList } from "../../lib/log.ts";

const MAX_OBSTACLES_SHOWN = 10;

/** `encrypted`: both directions use WireGuard. `cut-off`: no tunnel works. */
export const PEER_STATES = ["encrypted", "plaintext", "cut-off"] as const;
export type PeerState = (typeof PEER_STATES)[number];

/** Why the traffic with a peer is not encrypted. */
export type PeerReason =
  | "local-problem"
  | "removed"
  | "dcos-mode"
  | "no-key"
  | "key-refused"
  | "peer-problem"
  | "down"
  | "no-response"
  | "separated"
  | "one-way"
  | "switching";

/** The state of the tunnel between this node and one peer. */
export interface PeerEncryption {
  readonly state: PeerState;
  /** The next three fields are absent if the state is `encrypted`. */
  readonly reason?: PeerReason;
  readonly cause?: string;
  readonly remedy?: string;
  /** Time of the last WireGuard handshake (RFC 3339, UTC). */
  readonly lastHandshake?: string;
}

export interface NodeEncryptionStatus {
  readonly id: string;
  readonly name: string;
  readonly alive: boolean;
  readonly self?: true;
  /** The mode that the node last reported as in effect. Absent for a node in the DC/OS mode. */
  readonly mode?: string;
  readonly implementation?: string;
  /** The WireGuard public key, if its signature is valid. */
  readonly publicKey?: string;
  /** Set if the node is behind NAT. `path` and `address` describe how this node reaches it. */
  readonly nat?: { readonly publicAddress?: string; readonly path?: string; readonly address?: string };
  /** Set if the node prevents the mode `required`. If `isLasting` is false, waiting may be enough. */
  readonly obstacle?: { readonly cause: string; readonly remedy: string; readonly isLasting: boolean };
  /** Absent for this node, and while encryption is off. */
  readonly tunnel?: PeerEncryption;
}

/** The body of `GET /v1/encryption`. */
export interface EncryptionStatus {
  /** The cluster-wide mode. */
  readonly mode: "off" | "preferred" | "required";
  readonly port: number;
  /** The mode that is in effect on this node. */
  readonly appliedMode: string;
  readonly implementation?: string;
  /** The reason why this node cannot encrypt. */
  readonly problem?: { readonly cause: string; readonly remedy: string };
  /** Set if this node encrypts with a slow version of wireguard-go. */
  readonly notice?: { readonly cause: string; readonly remedy: string };
  readonly nodes: readonly NodeEncryptionStatus[];
  /** Absent in the mode `off`. */
  readonly unencrypted?: Unencrypted;
}

export interface SettledPeers {
  /** The peers that have been unencrypted for long enough to report. */
  readonly nodes: readonly NodeEncryptionStatus[];
  /** The IDs of the other peers whose tunnel is expected to be silent: they have just returned, or may be separated. */
  readonly undecided?: readonly string[];
}

/** The destinations in the cluster that the tunnel does not cover. The lists are truncated, but the counts are not. */
export interface Unencrypted {
  /** The services that have ports but no overlay address. Other hosts reach them at the host's address. */
  readonly services: readonly { readonly name: string; readonly framework: string; readonly tasks: number }[];
  readonly serviceCount: number;
  /** The node addresses that containers reach outside the tunnel. */
  readonly addresses: readonly { readonly address: string; readonly node: string }[];
  readonly addressCount: number;
  /** The nodes whose load balancers reach those services in plaintext. Set only if the mode is `required`. */
  readonly outdatedNodes?: readonly string[];
}

/** Returns the state of each peer by node ID. */
export function indexTunnels(status: EncryptionStatus | undefined): ReadonlyMap<string, PeerEncryption> {
  return new Map(status?.nodes.flatMap(({ id, tunnel }) => (tunnel === undefined ? [] : [[id, tunnel] as const])));
}

export function listPeerStates({ nodes }: EncryptionStatus): PeerState[] {
  return nodes.flatMap(({ tunnel }) => tunnel?.state ?? []);
}

/** Returns one line such as `preferred (kernel), peers: 2 encrypted, 1 plaintext`. */
export function summarizeEncryption(status: EncryptionStatus): string {
  const { mode, appliedMode, implementation } = status;
  const states = listPeerStates(status);
  const counts = PEER_STATES.flatMap((state) => {
    const count = states.filter((each) => each === state).length;
    return count === 0 ? [] : `${count} ${formatPeerState(state)}`;
  });
  return [
    implementation === undefined ? mode : `${mode} (${implementation})`,
    ...(appliedMode === mode ? [] : [`but ${appliedMode} is in effect on this node`]),
    ...(counts.length === 0 ? [] : [`peers: ${counts.join(", ")}`]),
  ].join(", ");
}

export function formatPeerState(state: PeerState): string {
  return state === "cut-off" ? "cut off" : state;
}

/** Throws a NetError unless the cluster can switch to the mode `required` at once, without cutting off a node. */
export function requireReadyForRequired(status: EncryptionStatus, tried: string): void {
  requireNoObstacles(status, tried, status.mode === "off");
  if (status.mode !== "off") return;
  const names = truncateList(
    status.nodes.map(({ name }) => name),
    MAX_OBSTACLES_SHOWN,
  );
  const remedy = "run `dcos-net encryption set required`, which passes through the mode preferred";
  throw new NetError("conflict", { tried, reason: `these nodes have no tunnel key yet: ${names.join(", ")}`, remedy });
}

/** Throws a NetError that names the nodes that prevent the mode `required`. */
export function requireNoObstacles({ nodes }: EncryptionStatus, tried: string, onlyLasting: boolean): void {
  const obstacles = nodes.flatMap(({ obstacle }) => (obstacle && (obstacle.isLasting || !onlyLasting) ? obstacle : []));
  // One lasting obstacle usually causes the others.
  const lasting = obstacles.filter(({ isLasting }) => isLasting);
  const shown = lasting.length > 0 ? lasting : obstacles;
  if (shown.length === 0) return;
  const join = (texts: readonly string[]) => truncateList([...new Set(texts)], MAX_OBSTACLES_SHOWN).join("; ");
  throw new NetError("conflict", {
    tried,
    reason: `nodes would be cut off: ${join(shown.map(({ cause }) => cause))}`,
    remedy: join(shown.map(({ remedy }) => remedy)),
  });
}

/** Throws a NetError that names the nodes that need the mode `required`. */
export function requireNoNat({ nodes }: EncryptionStatus, tried: string): void {
  const names = nodes.flatMap(({ name, nat }) => (nat === undefined ? [] : name));
  if (names.length === 0) return;
  throw new NetError("conflict", {
    tried,
    reason: `VXLAN cannot reach the nodes behind NAT: ${formatList(names, MAX_OBSTACLES_SHOWN)}`,
    remedy: "run `dcos-net leave` on those nodes first, or `dcos-net node forget NODE` if a host no longer exists",
  });
}
