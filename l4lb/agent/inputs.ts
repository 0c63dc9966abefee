import { StateSlot } from "../../agent/http/state-slot.ts";
import type { ProbedAddresses } from "../../facts/kinds/node.ts";
import type { Dataplane } from "../dataplane.ts";

// The features that build on the load balancer supply these inputs, and must start before it.

export interface DataplaneFollower {
  /** Wraps the data plane, to see each service before the kernel has it. */
  follow(dataplane: Dataplane): Dataplane;
  /** Returns false while a new service could send plaintext, as it can after a boot or a ruleset flush. */
  admitsServices(): boolean;
}

export const DATAPLANE_FOLLOWER = new StateSlot<DataplaneFollower>("isolation");

/** Adds the results of the address probes to the node's reserved addresses. */
export const PUBLISH_PROBED = new StateSlot<(probed: ProbedAddresses) => void>("bindings");
