import { StateSlot } from "../../agent/http/state-slot.ts";
import type { PathObservation } from "../../services/reachability/observation.ts";
import type { CaptureCoordinator } from "../evidence/agent/coordinator.ts";

/** Loads the code for kernel captures of single flows. */
export const CAPTURE_STATE = new StateSlot<() => Promise<Pick<CaptureCoordinator, "start" | "finish">>>("evidence");
/** Tunnel probe results for each peer. */
export const PATH_STATE = new StateSlot<readonly PathObservation[]>("diagnosis");
