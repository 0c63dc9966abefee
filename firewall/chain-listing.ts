/** Returns a chain's lines in the output of `nft list table`, or undefined if the chain is missing. */
export function extractChainLines(listing: string, name: string): string[] | undefined {
  const lines = listing.split("\n").map((line) => line.trim());
  const start = lines.indexOf(`chain ${name} {`);
  return start < 0 ? undefined : lines.slice(start + 1, lines.indexOf("}", start));
}
