import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { CountingReport } from "../edge.ts";

export const TRAFFIC = new StateSlot<{ report(): CountingReport }>("traffic");
