import Mocha from "mocha";

/** Ends the running test as skipped, with the reason in its title, where the report looks for it. */
export function skipBecause(context: Mocha.Context, reason: string): never {
  // Of a hook the report shows nothing, so its suite says it.
  const named = context.test instanceof Mocha.Hook ? context.test.parent : context.test;
  if (named !== undefined) named.title += ` (skipped: ${reason})`;
  return context.skip();
}

/** Skips the current test without root, or the whole suite when used as a `before` hook. */
export function needsRoot(this: Mocha.Context): void {
  if (process.getuid?.() === 0) return;
  skipBecause(this, "needs root");
}
