import { tryOr } from "../../lib/error.ts";

// Raw HAProxy configuration can hold a credential in any form, so it is hidden by field and not by content.

const HIDDEN = "(hidden)";
/**
 * `miscStr`, `miscStrs`, `httpchkMiscStr`, `customStr` and `bindModifier`. The match is loose, because a stored
 * definition keeps misspelled fields.
 */
const RAW_FIELD = /misc|custom_?str|modifier/i;

/** Replaces the raw configuration in a pool's JSON definition. Every value keeps its type. */
export function hideRawText(document: string): string {
  return hasRawText(document) ? mapRawText(document, () => HIDDEN) : document;
}

export function hasRawText(document: string): boolean {
  return listRawText(document).length > 0;
}

/** Returns true if the definition is a result of {@link hideRawText}. */
export function hasHiddenText(document: string): boolean {
  return listRawText(document).includes(HIDDEN);
}

function listRawText(document: string): string[] {
  const found: string[] = [];
  mapRawText(document, (text) => void found.push(text));
  return found;
}

function mapRawText(document: string, map: (text: string) => string | undefined): string {
  const mapValue = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(mapValue);
    return typeof value === "string" && value !== "" ? map(value) : value;
  };
  const definition: unknown = tryOr(() => JSON.parse(document), null);
  return JSON.stringify(definition, (key, value) => (RAW_FIELD.test(key) ? mapValue(value) : value));
}
