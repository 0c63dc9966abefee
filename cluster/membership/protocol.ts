import type { NodeBody } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";
import { inferDcosMode, inferProtocol } from "../../history/previous-release/peers.ts";
import { PREVIOUS_VERSION } from "../../history/previous-release/release.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";

/**
 * The version of everything that nodes exchange. Increase it when nodes must know whether a peer has a new behavior,
 * and add a line here. A comparison with a number up to `OLDEST_PROTOCOL` is dead code.
 *
 * 1. Nodes list their capabilities as strings.
 * 2. Nodes announce this number. Their load balancers reach host ports through the tunnel under `required`.
 */
export const PROTOCOL = 2;
/** Nodes and joining hosts with a lower number are refused. */
export const OLDEST_PROTOCOL = 1;

export const UPGRADE_REMEDY = `upgrade through ${PREVIOUS_VERSION}, or stop all agents and upgrade them together`;

/** A node fact's body or a join request. */
type Announcement = Pick<NodeBody, "protocol" | "features">;

export function readProtocol(peer: Announcement): number {
  return peer.protocol ?? inferProtocol(peer);
}

export function isOutdated(peer: Announcement): boolean {
  return readProtocol(peer) < OLDEST_PROTOCOL;
}

/**
 * Throws a NetError if the node's agent is running with a protocol that this node refuses. The fact of a stopped node
 * blocks nothing, because the node may have been upgraded since.
 */
export function requireCurrentPeer(
  member: { readonly view: { snapshot(): Pick<Snapshot, "nodes"> }; isAlive(id: string): boolean },
  node: string,
  tried: string,
): void {
  const body = member.view.snapshot().nodes.get(node)?.fact.body;
  if (body !== undefined && isOutdated(body) && member.isAlive(node)) throw outdatedError(tried, [body.name]);
}

/** The code is not `unsupported`, which callers take for a feature that is turned off. */
export function outdatedError(tried: string, names: readonly string[]): NetError {
  const reason = `dcos-net is older than ${PREVIOUS_VERSION} on ${formatList(names.toSorted())}`;
  return new NetError("conflict", { tried, reason, remedy: UPGRADE_REMEDY });
}

/** Such a node shares its tunnel with DC/OS, so it has no policies, encryption, canary, multicast or NAT peers. */
export function isInDcosMode(node: Pick<NodeBody, "dcos" | "features">): boolean {
  return node.dcos === undefined ? inferDcosMode(node) : node.dcos.mode === "dcos";
}
