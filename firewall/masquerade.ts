import { HOOKS } from "../kernel/packet-path/hooks.ts";
import { type Address, DESTINATION, IP_KEYWORD, SOURCE } from "../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE } from "../kernel/packet-path/rules/sets.ts";
import { dispatch, hasAddress, leaveChain, masquerade } from "../kernel/packet-path/rules/statements.ts";
import type { Rule } from "../kernel/packet-path/rules/syntax.ts";
import {
  type Family,
  formatIp,
  formatPrefix,
  hostPrefix,
  networkPrefix,
  type Prefix,
  parsePrefix,
  tryParseIp,
  tryParsePrefix,
} from "../lib/address.ts";
import type { FirewallChain, FirewallEntry, FirewallTable, RecordedChain } from "./commands.ts";
import { digest, type Owner, shorten } from "./owner.ts";
import { prefixName, removeCoveredPrefixes } from "./prefix.ts";

/**
 * The source NAT tables for `ipMasq`, by family. A single source address lookup selects the network's chain, which
 * masquerades traffic to all destinations that are not exempt.
 */
export const MASQUERADE: Readonly<Record<Family, FirewallTable>> = { 4: buildTable(4), 6: buildTable(6) };

function buildTable(family: Family): FirewallTable {
  return {
    family: IP_KEYWORD[family],
    name: "dcos_masquerade",
    sets: [{ name: "containers", key: [ADDRESS_TYPE[family]], data: "verdict" }],
    listChains: () => [
      { name: "postrouting", hook: HOOKS.masquerade.postrouting, rules: [[dispatch([SOURCE[family]], "containers")]] },
    ],
    describe: ({ key: [container] }) => `masquerading of address ${container}`,
  };
}

export interface MasqueradeRequest {
  readonly owner: Owner;
  /** The container's addresses with prefix lengths. Traffic within these subnets is never masqueraded. */
  readonly addresses: readonly Prefix[];
  /** Additional exempt destinations, such as other overlays. */
  readonly excludes: readonly Prefix[];
}

/** Multicast is never masqueraded (RFC 5771, RFC 4291 section 2.7). */
const MULTICAST = { 4: parsePrefix("224.0.0.0/4"), 6: parsePrefix("ff00::/8") } as const;
/** Maximum lengths of the network and subnet parts of a chain name. */
const NETWORK_LIMIT = 36;
const SUBNETS_LIMIT = 120;

/**
 * Returns one masquerade entry per address family. Containers with the same network and subnets share a chain. The
 * exclusions of the most recently added container apply to all containers that share the chain, so configuration
 * changes also reach running containers.
 */
export function buildMasqueradeEntries({ owner, addresses, excludes }: MasqueradeRequest): FirewallEntry[] {
  return ([4, 6] as const).flatMap((family) => {
    const familyAddresses = addresses.filter(({ ip }) => ip.family === family);
    if (familyAddresses.length === 0) return [];
    const chain = buildMasqueradeChain(
      owner.network,
      familyAddresses.map(networkPrefix),
      excludes.filter(({ ip }) => ip.family === family).map(networkPrefix),
      family,
    );
    const texts = familyAddresses.map(({ ip }) => formatIp(ip));
    return {
      table: MASQUERADE[family],
      owner,
      chains: [chain],
      elements: texts.map((text) => ({ set: "containers", key: [text], data: [`goto ${chain.name}`] })),
      addresses: texts,
      conflicts: [],
    };
  });
}

/** Returns the destinations that a network's chain does not masquerade. nft lists a single address without a length. */
export function listExemptions({ rules }: RecordedChain): Prefix[] {
  return rules.flatMap((rule) => {
    const text = /^ip6? daddr (\S+) return$/.exec(rule)?.[1] ?? "";
    const ip = tryParseIp(text);
    return ip === undefined ? (tryParsePrefix(text) ?? []) : hostPrefix(ip);
  });
}

function buildMasqueradeChain(
  network: string,
  subnets: readonly Prefix[],
  excludes: readonly Prefix[],
  family: Family,
): FirewallChain {
  const names = shorten([...new Set(subnets.map(prefixName))].sort().join("_"), SUBNETS_LIMIT);
  const exceptions = removeCoveredPrefixes([...subnets, ...excludes, MULTICAST[family]]);
  return {
    name: `network_${shorten(network, NETWORK_LIMIT)}_${names}`,
    revision: excludes.length === 0 ? "plain" : digest(excludes.map(formatPrefix).sort().join()),
    rules: [...exceptions.map(buildExemption), [masquerade]],
  };
}

export function buildExemption(destination: Address): Rule {
  return [hasAddress(DESTINATION, destination), leaveChain];
}
