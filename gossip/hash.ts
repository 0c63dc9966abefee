/** Returns a 32-bit FNV-1a hash with a final avalanche step. Not cryptographic: collisions are easy to construct. */
export function hashText(text: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) {
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  }
  return mix(hash);
}

/** Combines a hash with a non-negative safe integer into a new 32-bit hash. */
export function hashNumber(hash: number, value: number): number {
  const low = mix(hash ^ Math.imul(value >>> 0, 0x9e3779b1));
  return mix(low ^ Math.imul(Math.floor(value / 0x1_0000_0000) + 0x7f4a7c15, 0x85ebca77));
}

/** The 32-bit MurmurHash3 finalizer. */
export function mix(value: number): number {
  let bits = value;
  bits = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  bits = Math.imul(bits ^ (bits >>> 13), 0xc2b2ae35);
  return (bits ^ (bits >>> 16)) >>> 0;
}
