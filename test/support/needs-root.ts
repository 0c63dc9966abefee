import Mocha from "mocha";

/** Skips the current test and appends the reason to its title for the report. */
export function skipBecause(context: Mocha.Context, reason: string): never {
  // The report omits hooks, so use the suite's title instead.
  const named = context.test instanceof Mocha.Hook ? context.test.parent : context.test;
  if (named !== undefined) named.title += ` (skipped: ${reason})`;
  return context.skip();
}

/** Skips the current test without root, or the whole suite when used as a `before` hook. */
export function needsRoot(this: Mocha.Context): void {
  if (process.getuid?.() === 0) return;
  skipBecause(this, "needs root");
}
