const GOLDEN_RATIO = 0x9e3779b9;

/**
 * The unsigned 32-bit name hash that DC/OS uses: lookup2 (Bob Jenkins, "Hash Functions", 1996), seeded as Erlang's
 * `phash2` seeds it for binaries. `text` must be ASCII.
 */
export function lookup2(text: string): number {
  const bytes = new TextEncoder().encode(text);
  const initial = Math.imul(13, GOLDEN_RATIO) >>> 0;
  if (bytes.length === 0) return initial;
  let state: State = [GOLDEN_RATIO, GOLDEN_RATIO, initial];
  let start = 0;
  for (; bytes.length - start >= 12; start += 12) {
    const [a, b, c] = state;
    state = mix([a + readWord(bytes, start), b + readWord(bytes, start + 4), c + readWord(bytes, start + 8)]);
  }
  const [a, b, c] = state;
  const last = (readWord(bytes, start + 8) << 8) >>> 0;
  return mix([a + readWord(bytes, start), b + readWord(bytes, start + 4), c + bytes.length + last])[2];
}

type State = readonly [number, number, number];

/** Reads a little-endian 32-bit word, padding with zeros past the end. */
function readWord(bytes: Uint8Array, at: number): number {
  const [a = 0, b = 0, c = 0, d = 0] = bytes.subarray(at, at + 4);
  return (a | (b << 8) | (c << 16) | (d << 24)) >>> 0;
}

/** The lookup2 mixing function. */
function mix(state: State): State {
  let [a, b, c] = state.map((each) => each >>> 0) as [number, number, number];
  for (const [right, left, right2] of [
    [13, 8, 13],
    [12, 16, 5],
    [3, 10, 15],
  ] as const) {
    a = ((a - b - c) ^ (c >>> right)) >>> 0;
    b = ((b - c - a) ^ (a << left)) >>> 0;
    c = ((c - a - b) ^ (b >>> right2)) >>> 0;
  }
  return [a, b, c];
}
