/**
 * Measures each side `runs` times and returns the results in the order of `sides`. The sides alternate in random order,
 * so that background load affects them equally. Warm-up runs are discarded.
 */
export async function measureAlternately<T>(runs: number, sides: readonly (() => T | Promise<T>)[]): Promise<T[][]> {
  const takers = sides.map((measure) => ({ measure, taken: [] as T[], turn: 0 }));
  const warmUp = Math.max(1, Math.ceil(runs / 20));
  for (let run = 0; run < warmUp + runs; run++) {
    for (const side of takers) side.turn = Math.random();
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
  dcosNet: () => T | Promise<T>,
  baseline: () => T | Promise<T>,
): Promise<{ dcosNet: T[]; baseline: T[] }> {
  const [dcosNetSamples = [], baselineSamples = []] = await measureAlternately(runs, [dcosNet, baseline]);
  return { dcosNet: dcosNetSamples, baseline: baselineSamples };
}
