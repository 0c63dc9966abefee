import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { DirectReport } from "../report.ts";

export const DIRECT_ROUTING = new StateSlot<{ report(): DirectReport }>("direct");
