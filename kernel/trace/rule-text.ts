import { NftListing } from "../nft/listing.ts";
import { isOwnTable, type RuleReference } from "./events.ts";

/** Listing a chain blocks the event loop. */
const MAX_LISTED_CHAINS = 8;

/**
 * Lists the chains of other programs' rules in the current namespace, because a trace identifies a rule only by its
 * handle. Earlier rules take precedence. The tables of dcos-net can have large sets, which would be read in full.
 */
export function readRuleTexts(rules: readonly RuleReference[]): (rule: RuleReference) => string | undefined {
  const chainOf = ({ family, table, chain }: RuleReference) => `${family} ${table} ${chain}`;
  const foreign = rules.filter(({ table, handle }) => handle !== undefined && !isOwnTable(table));
  // The names become part of a command. A container can choose any name for its own chains.
  const chains = [...new Set(foreign.map(chainOf))].filter((name) => /^\w+( [\w./-]+){2}$/.test(name));
  if (chains.length === 0) return () => undefined;
  using listing = NftListing.open();
  const texts = new Map(chains.slice(0, MAX_LISTED_CHAINS).map((name) => [name, listing.text(`chain ${name}`)]));
  return (rule) => findRule(texts.get(chainOf(rule)) ?? "", rule.handle);
}

function findRule(listing: string, handle: number | undefined): string | undefined {
  const suffix = ` # handle ${handle}`;
  const line = listing.split("\n").find((each) => each.endsWith(suffix) && !each.endsWith(`{${suffix}`));
  return line
    ?.slice(0, -suffix.length)
    .replace(/\bcounter packets \d+ bytes \d+ ?/, "")
    .trim();
}
