import * as v from "valibot";
import type { Receipt } from "../../cluster/definition/changes/operator-change.ts";
import { MAX_STATIC_ADDRESSES } from "../../cluster/networks/flat.ts";
import { strictObject } from "../../lib/formats/schema.ts";
import type { NetworkObservation } from "../agent/networks/rules.ts";

const name = v.pipe(v.string(), v.maxLength(200));
const address = v.pipe(v.string(), v.maxLength(64));
const subnet = v.optional(address);
const prefix = v.optional(v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(128)));
const flag = v.optional(v.boolean());
const project = v.optional(name);
const access = { isolated: flag, closed: flag, internal: flag, project };
const flat = {
  gateway: v.optional(address),
  dynamic: subnet,
  static: v.optional(v.pipe(v.array(address), v.maxLength(MAX_STATIC_ADDRESSES))),
};
const options = { ...flat, subnet, prefix, subnet6: subnet, prefix6: prefix, ipv6: flag, enabled: flag, ...access };

/**
 * The body of `POST /v1/networks`, which is also forwarded to the leader. The leader rejects an option that its
 * release does not know, because ignoring the option would create a different network.
 */
export const networkRequest = v.variant("action", [
  strictObject({ action: v.literal("create"), name, ...options, ipv4: flag, force: flag, dryRun: flag }),
  strictObject({ action: v.literal("update"), name, ...options, force: flag, dryRun: flag }),
  strictObject({ action: v.literal("delete"), name, force: flag, dryRun: flag }),
  strictObject({
    action: v.literal("ensure"),
    name,
    internal: flag,
    project,
    ipv6: flag,
    subnet,
    ...flat,
    dryRun: flag,
  }),
]);
export type NetworkRequest = v.InferOutput<typeof networkRequest>;
/** Creates a closed network unless the network exists. An existing network must match each option that is set. */
export type EnsureRequest = Extract<NetworkRequest, { action: "ensure" }>;

/** An overlay in `dcos_overlay_network` format. */
export interface NetworkSpec {
  readonly name: string;
  readonly subnet?: string;
  readonly prefix?: number;
  readonly subnet6?: string;
  readonly prefix6?: number;
  readonly enabled?: boolean;
  readonly isolated?: boolean;
  readonly closed?: boolean;
  readonly internal?: boolean;
  readonly project?: string;
  readonly gateway?: string;
  readonly dynamic?: string;
  readonly static?: readonly string[];
}

/** An entry of `GET /v1/networks`. */
export interface NetworkEntry extends NetworkSpec {
  /** `pending` and `removing` mean that the leader has not applied the latest change. */
  readonly state: "active" | "disabled" | "pending" | "removing" | "conflict";
  readonly nodeCount: number;
  readonly containers: number;
}

/** An entry of `GET /v1/local-networks`: a network of the dcos driver that exists only on this host. */
export interface LocalNetworkEntry {
  /** Absent for a Docker network. */
  readonly runtime?: "podman";
  readonly name: string;
  readonly subnets: readonly string[];
  readonly internal: boolean;
  readonly containers: number;
  /** The shell command that replaces the network with a cluster network. */
  readonly command: string;
}

export interface NetworkNode {
  readonly id: string;
  readonly name: string;
  readonly subnet: string | undefined;
  readonly subnet6: string | undefined;
  readonly state: "ok" | "configuring" | "failed" | "unreachable" | "unknown";
  readonly containers: number | undefined;
  readonly problem: string | undefined;
}

export interface NetworkDetails extends NetworkEntry {
  readonly nodes: readonly NetworkNode[];
}

export interface NetworkResult {
  readonly network: NetworkSpec;
  readonly dryRun: boolean;
  /** Names of the nodes that have not confirmed the change. */
  readonly pendingOn: readonly string[];
  /** Set in the result of an `ensure` request. False if the network already existed. */
  readonly created?: boolean;
  /** Absent after a dry run or an `ensure` request. */
  readonly receipt?: Receipt;
}

export interface NetworksState {
  observe(): NetworkObservation;
  list(): readonly NetworkEntry[];
  /** Rejects with a NetError `not-found`. */
  inspect(name: string): Promise<NetworkDetails>;
  /**
   * Rejects with a NetError. An `ensure` request resolves once this node has applied its subnets, and needs no leader
   * if the network exists.
   */
  change(request: NetworkRequest): Promise<NetworkResult>;
  /** Rejects with a NetError if a container on this node cannot have the static address. */
  checkStaticAddress(network: string, address: string): Promise<void>;
}
