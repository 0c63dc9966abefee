import { StateSlot } from "../../agent/http/state-slot.ts";
import type { CaptureOperations } from "../evidence/model.ts";
import type { PathObservation } from "../observations.ts";

/** Kernel captures of single flows. */
export const CAPTURE_STATE = new StateSlot<CaptureOperations>("evidence");
/** Tunnel probe results for each peer. */
export const PATH_STATE = new StateSlot<readonly PathObservation[]>("diagnosis");
