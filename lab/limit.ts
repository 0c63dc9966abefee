/** Time limit for one step of a lab command. All hosts share one machine, so it only detects hangs. */
export const MAX_STEP_MS = 150_000;
