import type { Nftables } from "../../kernel/nft/nftables.ts";
import { type DenialCount, type DenialSet, decodeElement, defineDenialSets } from "../../policy/table/denial-sets.ts";
import { POLICY_TABLE } from "../../policy/table/objects.ts";

/** Returns an empty list if the table does not exist. */
export function readDenialSet(nftables: Pick<Nftables, "rawElements">, set: DenialSet): DenialCount[] {
  const { outcome, direction, family } = set;
  const elements = nftables.rawElements("inet", POLICY_TABLE, defineDenialSets(outcome, direction)[family].name) ?? [];
  return elements.map((element) => ({ outcome, direction, ...decodeElement(family, element) }));
}
