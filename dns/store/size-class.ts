/** Rounds up to a size class (1, 2 … 8, 10, 12, 14, 16, 20 … words), wasting at most 20% of a block. */
export function sizeClass(words: number): number {
  if (words <= 8) return words;
  const log2 = 31 - Math.clz32(words);
  return log2 * 4 - 8 + Math.ceil(words / 2 ** (log2 - 2));
}

export function wordsOfClass(size: number): number {
  return size <= 8 ? size : (4 + (size % 4)) * 2 ** (Math.floor(size / 4) - 1);
}

/** Enough classes for blocks of up to 2^31 words. */
export const SIZE_CLASSES = 128;
