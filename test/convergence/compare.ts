import { DEADLINE_MS, type Host } from "./host.ts";

const FIRST_POLL_MS = 300;
const MAX_POLL_MS = 5000;
const MAX_DIFF_LINES = 20;

export type Observer = (host: Host) => Promise<string[]>;

/** Compares two multisets of lines. `-` marks a missing line and `+` a surplus one. */
export function diffLines(expected: readonly string[], actual: readonly string[]): string[] {
  const surplus = [...actual];
  const missing: string[] = [];
  for (const line of expected) {
    const index = surplus.indexOf(line);
    if (index < 0) missing.push(line);
    else surplus.splice(index, 1);
  }
  return [...missing.map((line) => `- ${line}`), ...surplus.map((line) => `+ ${line}`)];
}

/** Polls with backoff until `check` returns no differences. Throws the last ones at the deadline. */
export async function waitForMatch(check: () => Promise<string[]>, extraMs = 0): Promise<void> {
  const deadline = performance.now() + DEADLINE_MS + extraMs;
  for (let attempt = 0; ; attempt++) {
    const differences = await check();
    if (differences.length === 0) return;
    if (performance.now() > deadline) {
      const heading = `${differences.length} differences (- only after a fresh start, + only after the steps):`;
      throw new Error([heading, ...differences.slice(0, MAX_DIFF_LINES)].join("\n"));
    }
    await Bun.sleep(Math.min(MAX_POLL_MS, FIRST_POLL_MS * 2 ** attempt));
  }
}

/** A host that has only ever had one input. Its observations are cached to save CPU time. */
export class Reference {
  readonly host: Host;
  readonly #cache = new Map<Observer, string[]>();

  constructor(host: Host) {
    this.host = host;
  }

  /** Runs the observers in order and returns the first differences, or else the required patterns without a match. */
  async compare(subject: Host, observers: readonly Observer[], required: readonly RegExp[]): Promise<string[]> {
    const observed: string[] = [];
    for (const observe of observers) {
      const actual = await observe(subject);
      let expected = this.#cache.get(observe);
      // The cached observation may date from before the reference had settled.
      if (expected === undefined || diffLines(expected, actual).length > 0) expected = await observe(this.host);
      this.#cache.set(observe, expected);
      const differences = diffLines(expected, actual);
      if (differences.length > 0) return differences;
      observed.push(...actual);
    }
    const unmatched = required.filter((pattern) => !observed.some((line) => pattern.test(line)));
    return unmatched.map((pattern) => `missing on both hosts: ${pattern}`);
  }
}
