const GOLDEN_RATIO = 0x9e3779b9;

/**
 * The unsigned 32-bit name hash that DC/OS uses: lookup2 (Bob Jenkins, "Hash Functions", 1996), seeded as Erlang's
 * `phash2` seeds it for binaries. `text` must be ASCII.
 */
export function lookup2(text: string): number {
  const initial = Math.imul(13, GOLDEN_RATIO) >>> 0;
  if (text.length === 0) return initial;
  let state: State = [GOLDEN_RATIO, GOLDEN_RATIO, initial];
  let start = 0;
  for (; text.length - start >= 12; start += 12) {
    const [a, b, c] = state;
    state = mix(a + readWord(text, start), b + readWord(text, start + 4), c + readWord(text, start + 8));
  }
  const [a, b, c] = state;
  const last = (readWord(text, start + 8) << 8) >>> 0;
  return mix(a + readWord(text, start), b + readWord(text, start + 4), c + text.length + last)[2];
}

type State = readonly [number, number, number];

/** Reads a little-endian 32-bit word, padding with zeros past the end. */
function readWord(text: string, at: number): number {
  let word = 0;
  for (let index = Math.min(at + 4, text.length) - 1; index >= at; index--) word = (word << 8) | text.charCodeAt(index);
  return word >>> 0;
}

const SHIFTS = [
  { right: 13, left: 8, right2: 13 },
  { right: 12, left: 16, right2: 5 },
  { right: 3, left: 10, right2: 15 },
] as const;

/** The lookup2 mixing function. All arithmetic is modulo 2^32. */
function mix(first: number, second: number, third: number): State {
  let [a, b, c] = [first, second, third];
  for (const { right, left, right2 } of SHIFTS) {
    a = ((a - b - c) ^ (c >>> right)) >>> 0;
    b = ((b - c - a) ^ (a << left)) >>> 0;
    c = ((c - a - b) ^ (b >>> right2)) >>> 0;
  }
  return [a, b, c];
}
