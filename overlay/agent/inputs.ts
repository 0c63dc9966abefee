import { StateSlot } from "../../agent/http/state-slot.ts";
import type { NetworkDelay } from "../../cnm-driver/reconcile.ts";
import type { Cancel } from "../../lib/clock.ts";
import type { Edge, EdgeCounts } from "../../lib/net/edge.ts";
import type { ServiceSets } from "../service-sets.ts";

// The features that build on the overlay supply these inputs.

/** A container engine that manages its own bridges. */
export interface ContainerEngine {
  /** Lists the bridges of the engine's networks that use dcos-net. */
  readonly bridges: () => readonly string[];
  /** Returns the reason why the engine's containers cannot use an applied overlay yet, if there is one. */
  findDelay(overlay: string): NetworkDelay | undefined;
  /** Returns true while the engine is about to get a network for an overlay, without an operator's action. */
  isPending(): boolean;
  /** Returns the number of the engine's networks on this node that use the overlay. */
  countNetworks(overlay: string): number;
  /** Delays each container's start until `wait` resolves. `wait` must be bounded and must not reject. */
  delayJoins(wait: () => Promise<void>): Cancel;
}

export const CONTAINER_ENGINE = new StateSlot<ContainerEngine>("docker");

/** The services that isolated overlays can reach. */
export const SERVICE_SETS_STATE = new StateSlot<ServiceSets>("isolation");

export interface TrafficSink {
  /** Clients to hide. An address stays after its probes end, because its traffic is still counted. */
  readonly probeAddresses: Set<string>;
  /** Counts traffic that bypassed netfilter. */
  readonly addCounts: (edge: Edge, counts: Partial<EdgeCounts>) => void;
}

export const TRAFFIC_SINK = new StateSlot<TrafficSink>("traffic");
