import type { NodeBody } from "../../facts/fact.ts";
import { inferProtocol } from "../../history/previous-release/peers.ts";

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

/** Accepts a node fact's body or a join request. */
export function readProtocol({ protocol, features }: Pick<NodeBody, "protocol" | "features">): number {
  return protocol ?? inferProtocol(features);
}

/** Such a node shares its tunnel with DC/OS, so it has no policies, encryption, canary, multicast or peers behind NAT. */
export function isInDcosMode({ dcos }: Pick<NodeBody, "dcos">): boolean {
  return dcos?.mode === "dcos";
}
