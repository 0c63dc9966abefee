import type { Nftables } from "../../kernel/nft/nftables.ts";
import { insertRule } from "../../kernel/packet-path/rules/commands.ts";
import { ACCEPT } from "../../kernel/packet-path/rules/raw-elements.ts";
import { FAMILIES, hostPrefix, parseIp } from "../../lib/address.ts";
import type { Direction } from "../model.ts";
import { rangeOf } from "./keys.ts";
import { POLICY_TABLE, TABLE, type TableRule } from "./objects.ts";
import { LOCAL } from "./sets.ts";
import { accept, goto, inRange } from "./statements.ts";
import { SUBJECT } from "./verdict-chains.ts";

/**
 * Repeats the maps of local workloads as rules in the chains that judge a packet after a failed lookup. No verdict
 * changes. When release 0.3.0 starts, it empties the maps while the old rules still run, which would drop packets.
 */
export function pinIdentities(nftables: Nftables): void {
  const chains = nftables.chains("inet", POLICY_TABLE) ?? [];
  const requests = (["egress", "ingress"] as const).flatMap((direction) => {
    const rules = readMapsAsRules(nftables, direction);
    return chains
      .filter((chain) => chain.startsWith(`unidentified_${direction}_`))
      .flatMap((chain) => rules.map((rule) => insertRule(TABLE, chain, rule).toRequest()));
  });
  if (requests.length > 0) nftables.transaction(requests);
}

function readMapsAsRules(nftables: Nftables, direction: Direction): TableRule[] {
  const elements = FAMILIES.flatMap(
    (family) => nftables.elements("inet", POLICY_TABLE, LOCAL[direction][family].name) ?? [],
  );
  return elements.map(({ key: [address = ""], data: [verdict = ""] }) => [
    inRange(SUBJECT[direction], rangeOf(hostPrefix(parseIp(address)))),
    verdict === ACCEPT ? accept : goto({ name: verdict.replace("goto ", ""), rules: [] }),
  ]);
}
