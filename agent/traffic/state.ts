import { StateSlot } from "../../api/state-slot.ts";
import type { CountingReport } from "../../traffic/edge.ts";

export const TRAFFIC = new StateSlot<{ report(): CountingReport }>();
