/**
 * Measures each side `runs` times and returns the results in the order of `sides`. The sides alternate in random order,
 * so that background load affects them equally. Warm-up runs are discarded.
 */
export async function measureAlternately<T>(runs: number, sides: readonly (() => T | Promise<T>)[]): Promise<T[][]> {
  const takers = sides.map((measure) => ({ measure, taken: [] as T[], turn: 0 }));
  const warmUp = Math.max(1, Math.ceil(runs / 20));
  for (let run = 0; run < warmUp + runs; run++) {
    for (const taker of takers) taker.turn = Math.random();
    for (const { measure, taken } of takers.toSorted((a, b) => a.turn - b.turn)) {
      const value = await measure();
      if (run >= warmUp) taken.push(value);
    }
  }
  return takers.map(({ taken }) => taken);
}

/** Measures dcos-net and one baseline alternately. */
export async function paired<T>(
  runs: number,
  ours: () => T | Promise<T>,
  theirs: () => T | Promise<T>,
): Promise<{ ours: T[]; theirs: T[] }> {
  const [takenOurs = [], takenTheirs = []] = await measureAlternately(runs, [ours, theirs]);
  return { ours: takenOurs, theirs: takenTheirs };
}
