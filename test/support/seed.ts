const DEFAULT_SEED = 20_261;
const MAX_SEED = 2 ** 31 - 1;

function parseSeed(text: string): number {
  if (text === "") return DEFAULT_SEED;
  if (/^\d+$/.test(text) && Number(text) <= MAX_SEED) return Number(text);
  throw new Error(`SEED must be an integer from 0 to ${MAX_SEED}, got "${text}"`);
}

/** Seeds all randomness in tests. It is fixed by default so that users and CI run the same cases. */
export const SEED: number = parseSeed(process.env["SEED"] ?? "");
