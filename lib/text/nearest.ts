/**
 * Returns the candidate with the smallest Levenshtein distance to `word`, for spelling suggestions. Returns undefined
 * if that distance exceeds 2 or half the word's length.
 */
export function findClosestMatch(word: string, candidates: Iterable<string>): string | undefined {
  let best: string | undefined;
  let minDistance = Math.min(2, Math.floor(word.length / 2)) + 1;
  for (const candidate of candidates) {
    if (Math.abs(word.length - candidate.length) >= minDistance) continue;
    const edits = editDistance(word.toLowerCase(), candidate.toLowerCase());
    if (edits < minDistance) [best, minDistance] = [candidate, edits];
  }
  return best;
}

export function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, index) => index);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const changed = (row[j - 1] ?? 0) + (a[i - 1] === b[j - 1] ? 0 : 1);
      next.push(Math.min(changed, (row[j] ?? 0) + 1, (next[j - 1] ?? 0) + 1));
    }
    row = next;
  }
  return row[b.length] ?? 0;
}
