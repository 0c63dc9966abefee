import type { Kernel } from "../../kernel/kernel.ts";
import type { NftRule } from "../../kernel/nft/nftables.ts";
import { PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import {
  addChain,
  addRule,
  applyCommands,
  deleteChain,
  deleteRule,
  flushChain,
  formatRule,
  refillChain,
} from "../../kernel/packet-path/rules/commands.ts";
import { INPUT_LINK, OUTPUT_LINK, PROTOCOL } from "../../kernel/packet-path/rules/fields.ts";
import { accept, counter, is, jump } from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../../kernel/packet-path/rules/syntax.ts";
import type { Family } from "../../lib/address.ts";
import { extractChainLines } from "../chain-listing.ts";
import { buildDockerExemptions, buildJumpCommands, CNI_CHAINS, OWN_CHAINS, SERVICE_CHAIN } from "./iptables-chains.ts";
import type { AllowedTraffic } from "./opening.ts";
import { matchService } from "./service-match.ts";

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
 * only the policy. Traffic to Docker's bridges and to the host's own services remains subject to the policy.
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
  const owned = [...Object.entries(OWN_CHAINS), ...pluginChains];
  // No built-in chain calls the chain of services, so it goes after its caller.
  return [...owned, ["INPUT", SERVICE_CHAIN] as const].flatMap(([caller, name]) => {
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
  const wanted = opening.links.length === 0 ? [] : RULES[caller](opening, family === "ip" ? 4 : 6);
  return [
    ...(caller === "INPUT" ? buildServiceCommands(table, listing, opening) : []),
    ...syncChain(table, name, readRules(listing, name), wanted),
    ...buildJumpCommands(table, caller, name, rules),
  ];
}

/** Returns the rules as `formatRule` writes them, or undefined if the chain is missing. */
function readRules(listing: string, chain: string): string[] | undefined {
  return extractChainLines(listing, chain)?.map((line) =>
    line.replace(/counter packets \d+ bytes \d+/, "counter").replace("ipv6-icmp", "icmpv6"),
  );
}

function syncChain(table: Table, name: string, current: string[] | undefined, wanted: readonly Rule[]): Command[] {
  return [
    ...(current === undefined ? [addChain(table, name)] : []),
    ...((current ?? []).join() === wanted.map(formatRule).join() ? [] : refillChain(table, name, wanted)),
  ];
}

function buildServiceCommands(table: Table, listing: string, { services, isComplete }: AllowedTraffic): Command[] {
  const family = table.family === "ip" ? 4 : 6;
  const matches = [
    // The nodes probe each other with pings, and IPv6 needs neighbor discovery.
    [is(PROTOCOL, family === 4 ? "icmp" : "icmpv6")],
    ...services.flatMap((service) => matchService(service, family)),
  ];
  const wanted = matches.map((match) => [...match, counter, accept]);
  const current = readRules(listing, SERVICE_CHAIN);
  if (isComplete || current === undefined) return syncChain(table, SERVICE_CHAIN, current, wanted);
  return wanted
    .filter((rule) => !current.includes(formatRule(rule)))
    .map((rule) => addRule(table, SERVICE_CHAIN, rule));
}

const RULES: Readonly<Record<BuiltInChain, (opening: AllowedTraffic, family: Family) => Rule[]>> = {
  FORWARD: ({ links, bridgeBackends }, family) => [
    ...links.map((link) => [is(OUTPUT_LINK, link), counter, accept]),
    ...bridgeBackends
      .flatMap((backend) => matchService(backend, family))
      .flatMap((match) => links.map((link) => [is(INPUT_LINK, link), ...match, counter, accept])),
    ...buildDockerExemptions(),
    ...links.map((link) => [is(INPUT_LINK, link), counter, accept]),
  ],
  INPUT: ({ links, ports }) => [
    ...links.map((link) => [is(INPUT_LINK, link), counter, jump(SERVICE_CHAIN)]),
    ...ports.map(({ protocol, port }) => [is(PORTS[protocol].destination, port), counter, accept]),
  ],
};
