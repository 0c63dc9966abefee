import { StateSlot } from "../../agent/http/state-slot.ts";
import type { InternalNetworks } from "../confinement.ts";
import type { DnsState } from "../report.ts";

export const DNS_STATE = new StateSlot<DnsState>("dns");

/** Undefined once the agent is stopping. The DNS process then keeps the last value. */
export const INTERNAL_NETWORKS = new StateSlot<InternalNetworks | undefined>("isolation");
