import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { CanaryState } from "../report.ts";

export const CANARY = new StateSlot<CanaryState>("canary");
