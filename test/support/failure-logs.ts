/** Number of trailing lines to report from each log. */
const TAIL_LINES = 12;

/** Receives the log excerpts of the most recent failed test. */
type Listener = (text: string) => void;

const listeners = new Set<Listener>();

/** Subscribes a test runner to log excerpts, which it includes in its failure summary. */
export function onFailureLog(listener: Listener): void {
  listeners.add(listener);
}

/**
 * Prints a suite's named logs if a test or setup hook fails. Call it before registering the hook that deletes the logs.
 */
export function printsLogsOfFailures(logs: () => Readonly<Record<string, string>>): void {
  afterEach("print logs of a failure", function () {
    if (this.currentTest?.state === "failed") printLogs(logs());
  });
  after("print logs of a failure before the tests", function () {
    const tests = this.test?.parent?.tests ?? [];
    if (tests.length > 0 && tests.every(({ state, pending }) => state === undefined && !pending)) printLogs(logs());
  });
}

function printLogs(logs: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(logs)) {
    console.error(`--- log of ${name}\n${text}`);
    const tail = text.trimEnd().split("\n").slice(-TAIL_LINES).join("\n");
    for (const listener of listeners) listener(`--- end of the log of ${name}\n${tail}`);
  }
}
