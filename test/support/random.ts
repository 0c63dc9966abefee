/** Returns a deterministic generator of numbers in [0, 1) (Mulberry32). */
export function seededRandom(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let bits = Math.imul(state ^ (state >>> 15), state | 1);
    bits = (bits + Math.imul(bits ^ (bits >>> 7), bits | 61)) ^ bits;
    return ((bits ^ (bits >>> 14)) >>> 0) / 0x1_0000_0000;
  };
}

/** Returns one of the choices, each with the same probability. */
export function pick<T>(random: () => number, choices: readonly T[]): T {
  if (choices.length === 0) throw new Error("there is nothing to pick from");
  return choices[Math.floor(random() * choices.length)] as T;
}
