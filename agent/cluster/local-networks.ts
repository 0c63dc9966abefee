import type { FindLocalPorts } from "../../inventory/adapters/docker/ports.ts";
import { StateSlot } from "../http/state-slot.ts";

/** The Docker driver's networks that exist only on this host, and that other nodes must therefore not use. */
export interface LocalNetworks {
  readonly listSubnets: () => readonly string[];
  readonly findPorts: FindLocalPorts;
}

export const LOCAL_NETWORKS = new StateSlot<LocalNetworks>("local networks");
