const UNIT_MS: Readonly<Record<string, number>> = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 };
const TERM = /(\d{1,9})(ms|[smhd])/g;
const MAX_LENGTH = 40;

/** Converts a duration such as `500ms`, `30s`, `10m`, `1h30m` or `2d` to milliseconds. */
export function tryParseDuration(text: string): number | undefined {
  if (text.length > MAX_LENGTH || text.match(TERM)?.join("") !== text) return undefined;
  return text.matchAll(TERM).reduce((sum, [, count, unit = ""]) => sum + Number(count) * (UNIT_MS[unit] ?? 0), 0);
}

/** Formats a duration exactly, in the syntax that `tryParseDuration` reads. */
export function formatDuration(milliseconds: number): string {
  const [unit, size] = Object.entries(UNIT_MS).find(([, each]) => milliseconds % each === 0) ?? ["ms", 1];
  return milliseconds === 0 ? "0s" : `${milliseconds / size}${unit}`;
}
