import { messageOf } from "../lib/error.ts";

/** Runs every step even if some fail, then throws an AggregateError with all failures. */
export function runAllSteps(steps: readonly (() => unknown)[]): void {
  const failures: unknown[] = [];
  for (const step of steps) {
    try {
      step();
    } catch (error) {
      failures.push(error);
    }
  }
  if (failures.length > 0) throw new AggregateError(failures, failures.map(messageOf).join("; "));
}
