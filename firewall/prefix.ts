import { contains, formatPrefix, type Prefix } from "../lib/address.ts";

/** Formats a prefix for a chain name, where nft does not reliably accept colons or slashes: `10.1.0.0-16`. */
export function prefixName(prefix: Prefix): string {
  return formatPrefix(prefix).replaceAll(":", "_").replace("/", "-");
}

/** Removes prefixes that are contained in another prefix. */
export function removeCoveredPrefixes(prefixes: readonly Prefix[]): Prefix[] {
  return prefixes.filter(
    (prefix, index) => !prefixes.some((other, at) => at !== index && covers(other, prefix, at < index)),
  );
}

/** If two prefixes are equal, the prefix that comes first in the list covers the other. */
function covers(other: Prefix, prefix: Prefix, earlier: boolean): boolean {
  if (!contains(other, prefix.ip)) return false;
  return other.length < prefix.length || (other.length === prefix.length && earlier);
}
