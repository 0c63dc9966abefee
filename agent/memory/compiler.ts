/** Multiplies the thresholds in bin/runtime-settings.ts. */
const IDLE_FACTOR = 15;

/**
 * A bulk load takes a third less time if its code is optimized early. With the same thresholds, an idle agent would
 * keep compiling the code that runs a few times per second.
 */
export function setEagerCompilation(isEager: boolean): void {
  Bun.unsafe.setJITPolicy(isEager ? 1 : IDLE_FACTOR);
}
