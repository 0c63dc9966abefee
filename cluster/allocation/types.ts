import type { OverlayRequest } from "../../facts/kinds/node.ts";
import type { Ip } from "../../lib/address.ts";
import type { NodeSubnets, Vtep } from "../networks/cluster.ts";
import type { OverlayNetwork } from "./network.ts";

/** The node data that the leader needs for registration. */
export interface NodeRequest {
  /** A persistent ID that identifies the node across address changes. See {@link isNodeId}. */
  readonly id: string;
  /** Underlay address. */
  readonly address: Ip;
  readonly address6: Ip | undefined;
  readonly allocationRequest: OverlayRequest;
}

/** The reason that all or part of a request was denied. */
export interface Refusal {
  readonly code: "exhausted" | "conflict" | "invalid";
  /** The pool's configuration key, or `address` if the node's address was rejected. */
  readonly key: string;
  /** The affected overlay. Undefined if all overlays are affected. */
  readonly overlay: string | undefined;
  readonly reason: string;
  readonly remedy: string;
}

/** A node's allocation. Published only after it is stored. */
export interface Assignment {
  readonly node: string;
  /** The publishing leader's epoch. The highest epoch wins. */
  readonly epoch: number;
  /** The address recorded by the leader. Undefined if another node has taken it over. */
  readonly address: Ip | undefined;
  readonly address6: Ip | undefined;
  /** Undefined if the leader rejected the node. */
  readonly vtep: Vtep | undefined;
  /** By overlay name. */
  readonly subnets: ReadonlyMap<string, NodeSubnets>;
  readonly allocationRequest: OverlayRequest;
  readonly refused: readonly Refusal[];
}

/** The active configuration in an epoch. */
export interface LeaderNetwork {
  readonly epoch: number;
  readonly network: OverlayNetwork;
}

/** A node's reported status for one overlay. */
export interface OverlayStatus {
  readonly node: string;
  readonly overlay: string;
  readonly status: "STATUS_OK" | "STATUS_FAILED" | "STATUS_CONFIGURING";
  readonly error: string | undefined;
  /** Containers attached to the overlay on that node. */
  readonly containers: number;
}

/** By default, agents request subnets and both bridges, and masters request only a tunnel endpoint. */
export function defaultAllocationRequest(role: "agent" | "master"): OverlayRequest {
  const agent = role === "agent";
  return { allocateSubnet: agent, mesosBridge: agent, dockerBridge: agent };
}

/**
 * Returns true if the text has 1 to 128 letters, digits, `_`, `.` or `-` and starts with a letter or digit. Such an ID
 * is safe as a file name, a ZooKeeper path component and a metric label.
 */
export function isNodeId(text: string): boolean {
  return /^[A-Za-z0-9][A-Za-z0-9_.-]{0,127}$/.test(text);
}
