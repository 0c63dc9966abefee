// The spellings of scalars that settings and task files accept.

/** Boolean synonyms, so that users need not remember which form a key uses. */
export const YES: readonly string[] = ["yes", "on", "true"];
export const NO: readonly string[] = ["no", "off", "false"];

/** Converts a quoted whole number. Returns any other value unchanged, for the caller to validate. */
export function normalizeNumber(value: unknown): unknown {
  return typeof value === "string" && /^\d{1,9}$/.test(value) ? Number(value) : value;
}

/** Makes the words of an enumeration case-insensitive. Returns any other value unchanged. */
export function normalizeWord<T>(value: T): T | string {
  return typeof value === "string" ? value.trim().toLowerCase() : value;
}

/** Converts a Boolean synonym. Returns any other value unchanged. */
export function normalizeSwitch(value: unknown): unknown {
  const word = normalizeWord(value);
  if (typeof word !== "string") return value;
  return YES.includes(word) || (NO.includes(word) ? false : value);
}
