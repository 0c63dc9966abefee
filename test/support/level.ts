// Every level declares the same tests. Tests that a lower level defers are reported as skipped.

/** True under `make test-full`. Use it inside tests and hooks; to defer a test, use the functions below. */
export const IS_FULL: boolean = process.env["TEST_LEVEL"] === "full";

/** True under `make test-quick`, which leaves the slowest unit tests to `make test`. */
export const IS_QUICK: boolean = process.env["TEST_LEVEL"] === "quick";

export const DEFERRED_REASON = "runs in make test-full";

/** Selects a value, such as a repetition count, for the current test level. */
export function byLevel<T>(standard: T, full: T): T {
  return IS_FULL ? full : standard;
}

/** Defers the tests and suites that `declare` adds. */
export function atFullLevel(declare: () => void): void {
  const stop = startDeferring(findCurrentSuite());
  declare();
  stop();
}

/** Like `it`, but defers the test. */
export function itAtFullLevel(title: string, test: (this: Mocha.Context) => unknown): void {
  atFullLevel(() => it(title, test));
}

/** Defers the rest of the enclosing suite or, outside of a suite, the rest of the file. */
export function restAtFullLevel(): void {
  const suite = findCurrentSuite();
  // The files of a job share the root suite, which emits this event after each file.
  suite.once("post-require", startDeferring(suite));
}

/** Yields all cases. The tests that the loop declares are deferred, unless `isStandard` accepts their case. */
export function* casesByLevel<T>(cases: readonly T[], isStandard: (each: T, index: number) => boolean): Generator<T> {
  for (const [index, each] of cases.entries()) {
    const stop = isStandard(each, index) ? undefined : startDeferring(findCurrentSuite());
    yield each;
    stop?.();
  }
}

/** Mocha exposes the suite that is being declared only as the parent of a new test. */
function findCurrentSuite(): Mocha.Suite {
  const suite = it("placeholder").parent as Mocha.Suite;
  suite.tests.pop();
  return suite;
}

function startDeferring(suite: Mocha.Suite): () => void {
  const defer = (added: Mocha.Test | Mocha.Suite): void => {
    if (IS_FULL || added.isPending()) return;
    added.title += ` (skipped: ${DEFERRED_REASON})`;
    // Mocha overwrites the `pending` property of a suite after this event.
    added.isPending = () => true;
  };
  suite.on("test", defer).on("suite", defer);
  return () => void suite.off("test", defer).off("suite", defer);
}
