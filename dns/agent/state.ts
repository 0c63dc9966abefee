import { StateSlot } from "../../agent/http/state-slot.ts";
import type { DnsState } from "../report.ts";

export const DNS_STATE = new StateSlot<DnsState>("dns");
