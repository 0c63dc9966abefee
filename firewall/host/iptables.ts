import type { Kernel } from "../../kernel/kernel.ts";
import type { NftRule } from "../../kernel/nft/nftables.ts";
import { PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import {
  addChain,
  applyCommands,
  deleteChain,
  deleteRule,
  flushChain,
  formatRule,
  refillChain,
} from "../../kernel/packet-path/rules/commands.ts";
import { INPUT_LINK, OUTPUT_LINK } from "../../kernel/packet-path/rules/fields.ts";
import { accept, counter, is } from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Rule } from "../../kernel/packet-path/rules/syntax.ts";
import { extractChainLines } from "../chain-listing.ts";
import { buildDockerExemptions, buildJumpCommands, CNI_CHAINS, OWN_CHAINS } from "./iptables-chains.ts";
import type { AllowedTraffic } from "./opening.ts";

const TABLE = "filter";

type BuiltInChain = keyof typeof OWN_CHAINS;

/** The current state of a built-in iptables chain. */
export interface CallingChain {
  /** The table's text, as nft lists it. */
  readonly listing: string;
  readonly rules: readonly NftRule[];
}

/**
 * Allows the traffic described by `opening` through built-in chains whose policy is DROP. Returns true if anything
 * changed. Docker sets that policy on FORWARD when it enables forwarding, and ufw sets it on FORWARD and INPUT. The
 * policy blocks overlay and container-to-host traffic. The dcos-net chain runs after all other rules, so it overrides
 * only the policy. Traffic to Docker's bridges remains subject to the policy, which preserves Docker's network
 * isolation.
 */
export function openIptables(kernel: Kernel, opening: AllowedTraffic): boolean {
  const commands = (["ip", "ip6"] as const).flatMap((family) => {
    const listing = kernel.nftables.table(family, TABLE);
    if (listing === undefined) return [];
    return (["FORWARD", "INPUT"] as const).flatMap((caller) => {
      const rules = kernel.nftables.rules(family, TABLE, caller);
      return buildIptablesCommands(family, caller, { listing, rules }, opening);
    });
  });
  if (commands.length > 0) applyCommands(kernel.nftables, commands);
  return commands.length > 0;
}

/** Returns the nft commands that remove any dcos-net chains, and the jumps to them, from the `filter` table. */
export function buildIptablesRemovals({ nftables }: Kernel, family: "ip" | "ip6"): Command[] {
  const chains = nftables.chains(family, TABLE) ?? [];
  const table = { family, name: TABLE };
  const pluginChains = Object.values(CNI_CHAINS).map((name) => ["FORWARD", name] as const);
  return [...Object.entries(OWN_CHAINS), ...pluginChains].flatMap(([caller, name]) => {
    if (!chains.includes(name)) return [];
    const calls = nftables.rules(family, TABLE, caller).filter(({ target }) => target === name);
    return [
      ...calls.map(({ handle }) => deleteRule(table, caller, handle)),
      flushChain(table, name),
      deleteChain(table, name),
    ];
  });
}

/** Returns the nft commands needed to bring one built-in `filter` chain in sync. Has no side effects. */
export function buildIptablesCommands(
  family: "ip" | "ip6",
  caller: BuiltInChain,
  { listing, rules }: CallingChain,
  opening: AllowedTraffic,
): Command[] {
  const name = OWN_CHAINS[caller];
  const calling = extractChainLines(listing, caller);
  const own = extractChainLines(listing, name);
  const drops = calling?.some((line) => /\bpolicy drop;/.test(line)) === true;
  if (calling === undefined || (own === undefined && (!drops || opening.links.length === 0))) return [];
  const table = { family, name: TABLE };
  const wanted = opening.links.length === 0 ? [] : RULES[caller](opening);
  const currentRules = own?.map((line) => line.replace(/counter packets \d+ bytes \d+/, "counter")) ?? [];
  return [
    ...(own === undefined ? [addChain(table, name)] : []),
    ...(currentRules.join() === wanted.map(formatRule).join() ? [] : refillChain(table, name, wanted)),
    ...buildJumpCommands(table, caller, name, rules),
  ];
}

const RULES: Readonly<Record<BuiltInChain, (opening: AllowedTraffic) => Rule[]>> = {
  FORWARD: ({ links }) => [
    ...links.map((link) => [is(OUTPUT_LINK, link), counter, accept]),
    ...buildDockerExemptions(),
    ...links.map((link) => [is(INPUT_LINK, link), counter, accept]),
  ],
  INPUT: ({ links, ports }) => [
    ...links.map((link) => [is(INPUT_LINK, link), counter, accept]),
    ...ports.map(({ protocol, port }) => [is(PORTS[protocol].destination, port), counter, accept]),
  ],
};
