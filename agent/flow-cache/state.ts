import { StateSlot } from "../../api/state-slot.ts";
import type { FlowCacheState } from "../../flow-cache/report.ts";

export const FLOW_CACHE = new StateSlot<FlowCacheState>();
