import { StateSlot } from "../../api/state-slot.ts";
import type { DirectReport } from "../../overlay/direct/report.ts";

export const DIRECT_ROUTING = new StateSlot<{ report(): DirectReport }>();
