import type { Kernel } from "../../kernel/kernel.ts";
import type { NftRule } from "../../kernel/nft/nftables.ts";
import { extractChainLines } from "../chain-listing.ts";
import type { AllowedTraffic } from "./opening.ts";

const TABLE = "filter";
/** Maps built-in chains to the chains that dcos-net adds, which follow iptables naming conventions. */
export const OWN_CHAINS = { FORWARD: "DCOS-NET", INPUT: "DCOS-NET-INPUT" } as const;
/** The chains of the `firewall` plugin, which FORWARD calls first and last. */
export const CNI_CHAINS = { admin: "DCOS-NET-CNI-ADMIN", accept: "DCOS-NET-CNI" } as const;
type BuiltInChain = keyof typeof OWN_CHAINS;
/** Docker's bridge names. */
export const DOCKER_BRIDGES = ["docker0", "br-*"];
/** The final ufw chains, which log and reject unmatched packets. */
const UFW_END = /^ufw6?-(?:after-logging|reject|track)-/;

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
  if (commands.length > 0) kernel.nftables.run(commands);
  return commands.length > 0;
}

/** Returns the nft commands that remove any dcos-net chains, and the jumps to them, from the `filter` table. */
export function buildIptablesRemovals({ nftables }: Kernel, family: "ip" | "ip6"): string[] {
  const chains = nftables.chains(family, TABLE) ?? [];
  const tableRef = `${family} ${TABLE}`;
  const pluginChains = Object.values(CNI_CHAINS).map((name) => ["FORWARD", name] as const);
  return [...Object.entries(OWN_CHAINS), ...pluginChains].flatMap(([caller, name]) => {
    if (!chains.includes(name)) return [];
    const calls = nftables.rules(family, TABLE, caller).filter(({ target }) => target === name);
    return [
      ...calls.map(({ handle }) => `delete rule ${tableRef} ${caller} handle ${handle}`),
      `flush chain ${tableRef} ${name}`,
      `delete chain ${tableRef} ${name}`,
    ];
  });
}

/** Returns the nft commands needed to bring one built-in `filter` chain in sync. Has no side effects. */
export function buildIptablesCommands(
  family: "ip" | "ip6",
  caller: BuiltInChain,
  { listing, rules }: CallingChain,
  opening: AllowedTraffic,
): string[] {
  const name = OWN_CHAINS[caller];
  const calling = extractChainLines(listing, caller);
  const own = extractChainLines(listing, name);
  const drops = calling?.some((line) => /\bpolicy drop;/.test(line)) === true;
  if (calling === undefined || (own === undefined && (!drops || opening.links.length === 0))) return [];
  const tableRef = `${family} ${TABLE}`;
  const wanted = opening.links.length === 0 ? [] : RULES[caller](opening);
  const currentRules = own?.map((line) => line.replace(/counter packets \d+ bytes \d+/, "counter")) ?? [];
  return [
    ...(own === undefined ? [`add chain ${tableRef} ${name}`] : []),
    ...(currentRules.join() === wanted.join()
      ? []
      : [`flush chain ${tableRef} ${name}`, ...wanted.map((rule) => `add rule ${tableRef} ${name} ${rule}`)]),
    ...buildJumpCommands(`${tableRef} ${caller}`, name, rules),
  ];
}

/** Places the jump after all rules except ufw's final chains. */
export function buildJumpCommands(chain: string, name: string, rules: readonly NftRule[]): string[] {
  const jumpIndex = rules.findLastIndex(({ target }) => target === name);
  const isEnd = ({ target }: NftRule): boolean => target !== undefined && UFW_END.test(target);
  if (jumpIndex >= 0 && rules.slice(jumpIndex + 1).every(isEnd)) return [];
  const end = rules.slice(rules.findLastIndex((rule) => !isEnd(rule)) + 1)[0];
  const existingJump = rules[jumpIndex];
  return [
    ...(existingJump === undefined ? [] : [`delete rule ${chain} handle ${existingJump.handle}`]),
    end === undefined
      ? `add rule ${chain} counter jump ${name}`
      : `insert rule ${chain} position ${end.handle} counter jump ${name}`,
  ];
}

const RULES: Readonly<Record<BuiltInChain, (opening: AllowedTraffic) => string[]>> = {
  FORWARD: ({ links }) => [
    ...links.map((link) => `oifname "${link}" counter accept`),
    ...DOCKER_BRIDGES.map((bridge) => `oifname "${bridge}" counter return`),
    ...links.map((link) => `iifname "${link}" counter accept`),
  ],
  INPUT: ({ links, ports }) => [
    ...links.map((link) => `iifname "${link}" counter accept`),
    ...ports.map(({ protocol, port }) => `${protocol} dport ${port} counter accept`),
  ],
};
