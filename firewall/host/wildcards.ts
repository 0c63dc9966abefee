const BRIDGE_PREFIXES = ["d-", "m-"];
/** The largest number of bridges with one prefix that get their own firewall rules. */
const MAX_NAMED_BRIDGES = 16;

/**
 * Replaces many overlay bridges with a pattern such as `d-*`. iptables and firewalld test the names one by one for each
 * packet, and iptables cannot list a chain that uses an nftables set. A pattern is used only if it matches none of the
 * `existing` links that are not allowed.
 */
export function replaceWithWildcards(allowed: readonly string[], existing: readonly string[]): readonly string[] {
  const known = new Set(allowed);
  const prefixes = BRIDGE_PREFIXES.filter(
    (prefix) =>
      allowed.filter((name) => name.startsWith(prefix)).length > MAX_NAMED_BRIDGES &&
      existing.every((name) => known.has(name) || !name.startsWith(prefix)),
  );
  return [
    ...prefixes.map((prefix) => `${prefix}*`),
    ...allowed.filter((name) => !prefixes.some((prefix) => name.startsWith(prefix))),
  ];
}
