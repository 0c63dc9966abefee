import { ExtensionPoint } from "../../agent/extension-point.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";
import type { SharedClaim } from "../../lib/bindings.ts";
import type { BindingsState } from "../api/bindings.ts";
import type { VipState } from "../report.ts";

export const VIP_STATE = new StateSlot<VipState>("l4lb");
export const BINDINGS_STATE = new StateSlot<BindingsState>("bindings");
/** Lists the claims of several frameworks on other objects than virtual IPs, such as hostnames. */
export const SHARED_CLAIMS = new ExtensionPoint<(state: ApiState) => readonly SharedClaim[]>();
