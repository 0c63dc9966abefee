import type { NftElement } from "./nftables.ts";

/**
 * Parses the JSON output of `list set` or `list map` (libnftables-json(5)). A key is either a bare value or an `elem`
 * object with a value and a comment. Map elements are [key, data] pairs.
 */
export function readListing(listing: unknown): NftElement[] {
  const objects = member(listing, "nftables");
  if (!Array.isArray(objects)) return [];
  return objects.flatMap((object: unknown) => {
    const set = member(object, "set") ?? member(object, "map");
    const elements = member(set, "elem");
    return Array.isArray(elements) ? elements.map((element: unknown) => readElement(element)) : [];
  });
}

function readElement(element: unknown): NftElement {
  const [left, data]: readonly unknown[] = Array.isArray(element) ? element : [element];
  const wrapped = member(left, "elem");
  const comment = member(wrapped, "comment");
  return {
    key: formatFields(wrapped === undefined ? left : member(wrapped, "val")),
    data: data === undefined ? [] : formatFields(data),
    comment: typeof comment === "string" ? comment : undefined,
  };
}

function formatFields(value: unknown): string[] {
  const parts = member(value, "concat");
  return Array.isArray(parts) ? parts.map((part: unknown) => formatValue(part)) : [formatValue(value)];
}

/** Formats a value in nft syntax: `10.0.0.0/8`, `10.0.0.1-10.0.0.9`, `goto web` or `drop`. */
function formatValue(value: unknown): string {
  if (typeof value !== "object" || value === null) return String(value);
  const prefix = member(value, "prefix");
  if (prefix !== undefined) return `${formatValue(member(prefix, "addr"))}/${formatValue(member(prefix, "len"))}`;
  const range = member(value, "range");
  if (Array.isArray(range)) return range.map((end: unknown) => formatValue(end)).join("-");
  const [word = "", details]: readonly unknown[] = Object.entries(value)[0] ?? [];
  const target = member(details, "target");
  return target === undefined ? String(word) : `${String(word)} ${formatValue(target)}`;
}

function member(value: unknown, key: string): unknown {
  return typeof value === "object" && value !== null ? (value as Record<string, unknown>)[key] : undefined;
}
