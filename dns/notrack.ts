import { buildRawChain, buildRawObjects, RAW_HOOKS, type RawRules } from "../kernel/packet-path/raw-rules.ts";
import { SOURCE_PORT } from "../kernel/packet-path/rules/agent-fields.ts";
import { notrack } from "../kernel/packet-path/rules/agent-statements.ts";
import { addTable } from "../kernel/packet-path/rules/commands.ts";
import {
  type AddressField,
  DESTINATION,
  DESTINATION_PORT,
  PROTOCOL,
  SOURCE,
} from "../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, toKeys } from "../kernel/packet-path/rules/sets.ts";
import { inSet, is, isAnyOf, jump } from "../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../kernel/packet-path/rules/syntax.ts";
import { formatIp, type Ip } from "../lib/address.ts";

/** The nftables table owned by the DNS server. */
export const NOTRACK_TABLE = "dcos_dns";

const TABLE: Table = { family: "inet", name: NOTRACK_TABLE };

const DIRECTIONS = [
  { chain: "queries", address: DESTINATION, port: DESTINATION_PORT },
  { chain: "answers", address: SOURCE, port: SOURCE_PORT },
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
  const exempt = (address: AddressField): Rule[] =>
    families.map(({ family }) => [
      inSet([address[family]], `own${family}`),
      isAnyOf(PROTOCOL, ["tcp", "udp"]),
      notrack,
    ]);
  return {
    sets: families.map(({ family, own }) => ({
      set: { name: `own${family}`, key: [ADDRESS_TYPE[family]] },
      keys: toKeys(own),
    })),
    chains: Object.fromEntries(DIRECTIONS.map(({ chain, address }) => [chain, exempt(address)])),
    // Every packet traverses these rules, so they match the port before the more expensive set lookup.
    hooked: DIRECTIONS.map((side) => [is(side.port, port), jump(side.chain)]),
  };
}

/** Returns the commands that create the table. It has no base chains while another table runs the rules. */
export function buildNotrackCommands(rules: RawRules, isHosted = false): Command[] {
  return [
    addTable(TABLE),
    ...buildRawObjects(TABLE, rules),
    ...(isHosted ? [] : RAW_HOOKS.flatMap((hook) => buildRawChain(TABLE, hook, rules.hooked))),
  ];
}
