import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { Denial } from "../../../policy/denials/denial.ts";
import type { ClientObservations } from "../../rules/clients.ts";
import type { TrafficQuery, TrafficReport } from "../report.ts";

export interface ServiceMapState {
  /** Queries all nodes, or the one with the name or ID `node`. Rejects with a NetError `not-found` or `busy`. */
  report(query: TrafficQuery, node: string | undefined): Promise<TrafficReport>;
  observeClients(): ClientObservations | undefined;
  /** Adds newly refused packets to this node's history. */
  recordDenial(denial: Denial): void;
}

export const SERVICE_MAP_STATE = new StateSlot<ServiceMapState>("service-map");
