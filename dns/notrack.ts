import { buildRawChain, buildRawObjects, RAW_HOOKS, type RawRules } from "../kernel/packet-path/raw-rules.ts";
import { formatIp, type Ip } from "../lib/address.ts";

/** The nftables table owned by the DNS server. */
export const NOTRACK_TABLE = "dcos_dns";

const DIRECTIONS = [
  { chain: "queries", address: "daddr", port: "dport" },
  { chain: "answers", address: "saddr", port: "sport" },
] as const;

/**
 * Returns the rules that exempt the server's traffic from connection tracking. glibc and musl send A and AAAA queries
 * concurrently from one socket. With tracking, the packets race for one conntrack entry, and the kernel drops the
 * packet that loses the race. The resolver then waits five seconds before it retries. The rules also keep queries from
 * filling the conntrack table.
 */
export function buildNotrackRules(addresses: readonly Ip[], port: number): RawRules {
  const families = ([4, 6] as const).flatMap((family) => {
    const own = addresses.filter((ip) => ip.family === family).map(formatIp);
    return own.length === 0 ? [] : [{ family, own }];
  });
  const sets = families.map(({ family, own }) => [
    `own${family}`,
    `type ipv${family}_addr ; elements = { ${own.join(", ")} } ;`,
  ]);
  const exempt = (address: string): string[] =>
    families.map(
      ({ family }) => `${family === 4 ? "ip" : "ip6"} ${address} @own${family} meta l4proto { tcp, udp } notrack`,
    );
  return {
    sets: Object.fromEntries(sets),
    chains: Object.fromEntries(DIRECTIONS.map(({ chain, address }) => [chain, exempt(address)])),
    // Every packet traverses these rules, so they match the port before the more expensive set lookup.
    hooked: DIRECTIONS.map((side) => `th ${side.port} ${port} jump ${side.chain}`),
  };
}

/** Returns the commands that create the table. It has no base chains while another table runs the rules. */
export function buildNotrackCommands(rules: RawRules, isHosted = false): string[] {
  return [
    `add table inet ${NOTRACK_TABLE}`,
    ...buildRawObjects(NOTRACK_TABLE, rules),
    ...(isHosted ? [] : RAW_HOOKS.flatMap((hook) => buildRawChain(NOTRACK_TABLE, hook, rules.hooked))),
  ];
}
