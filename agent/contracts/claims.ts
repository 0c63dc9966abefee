import { StateSlot } from "../http/state-slot.ts";

/** Ends this node's reservations of hostnames, ports and names for a group that has been removed. */
export const RELEASE_CLAIMS = new StateSlot<(group: string) => void>("releaseClaims");
