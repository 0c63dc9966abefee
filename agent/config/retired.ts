import { normalizeWord } from "../../lib/formats/scalars.ts";

/** A key that is no setting, but that a file which a configuration manager maintains can still have. */
export interface RetiredSetting {
  /** The values that select what the product always does. If absent, every value is harmless. */
  readonly harmless?: readonly string[];
  /** The fixed behavior. */
  readonly behavior: string;
  /** The step for an operator who relies on another value. */
  readonly replacement?: string;
}

export type RetiredSettings = Readonly<Record<string, RetiredSetting>>;

/** A retired key in the file or in the environment. */
export interface RetiredValue {
  readonly key: string;
  readonly value: unknown;
  readonly origin: string;
  /** False if the value asks for another behavior. */
  readonly isHarmless: boolean;
  readonly explanation: string;
}

const SYNONYMS: Readonly<Record<string, string>> = { true: "on", yes: "on", false: "off", no: "off" };

export function judgeRetired(setting: RetiredSetting, key: string, value: unknown, origin: string): RetiredValue {
  const { harmless, behavior, replacement } = setting;
  const word = normalizeWord(String(value));
  const isHarmless = harmless?.includes(SYNONYMS[word] ?? word) ?? true;
  const explanation = `${key} is no longer a setting: ${behavior}${isHarmless || !replacement ? "" : `; ${replacement}`}`;
  return { key, value, origin, isHarmless, explanation };
}
