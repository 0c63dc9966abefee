/** True under `make test-full`, which adds version matrices, long repetitions and all injected faults. */
export const IS_FULL: boolean = process.env["TEST_LEVEL"] === "full";

/** True under `make test-quick`, which leaves the slowest unit tests to `make test`. */
export const IS_QUICK: boolean = process.env["TEST_LEVEL"] === "quick";

/** Selects a repetition count or a list of cases for the current test level. */
export function byLevel<T>(standard: T, full: T): T {
  return IS_FULL ? full : standard;
}
