/**
 * The time limit for one step of a lab command. The limit is generous because all hosts share one machine; its only
 * purpose is to detect hangs.
 */
export const MAX_STEP_MS = 150_000;
