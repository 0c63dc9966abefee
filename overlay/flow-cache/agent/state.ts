import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { FlowCacheState } from "../report.ts";

export const FLOW_CACHE = new StateSlot<FlowCacheState>("flow-cache");
