import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { INPUT_KIND, PORTS } from "../../kernel/packet-path/rules/agent-fields.ts";
import { buildChain } from "../../kernel/packet-path/rules/commands.ts";
import { DESTINATION, INPUT_LINK, SOURCE } from "../../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, addSet, toKeys } from "../../kernel/packet-path/rules/sets.ts";
import { accept, drop, goto, hasAddress, inSet, is } from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Rule, Table } from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, formatPrefix, type Ip, type Prefix, tryParseIp } from "../../lib/address.ts";
import { mergePrefixes } from "../../lib/net/address-runs.ts";
import type { MesosDnsConfig } from "./config.ts";
import { MESOS_DNS_TABLE } from "./table-name.ts";

// A filter in the kernel also covers the UDP workers, which answer without looking at the client, and the DNS process
// while the agent is stopped.

const TABLE: Table = { family: "inet", name: MESOS_DNS_TABLE };
/** The host itself, and the tunnels, through which the containers of other nodes arrive. */
const CLUSTER_LINKS = ["lo", "vtep*", "dcos-wg"];

export interface MesosDnsPort {
  readonly protocol: "tcp" | "udp";
  readonly port: number;
  /** Undefined for all addresses. */
  readonly ip: Ip | undefined;
}

export interface MesosDnsClients {
  /** The nodes and `lan_clients`. They may overlap. */
  readonly sources: readonly Prefix[];
  /** The bridges that lead to other machines. All other bridges have local containers. */
  readonly lanBridges: readonly string[];
}

export function listMesosDnsPorts(config: MesosDnsConfig): MesosDnsPort[] {
  const at = (listener: string, port: number, ...protocols: MesosDnsPort["protocol"][]): MesosDnsPort[] => {
    const ip = tryParseIp(listener);
    return protocols.map((protocol) => ({ protocol, port, ip: ip?.value === 0n ? undefined : ip }));
  };
  return [
    ...(config.DnsOn ? at(config.Listener, config.Port, "udp", "tcp") : []),
    ...(config.HttpOn ? at(config.HTTPListener, config.HttpPort, "tcp") : []),
  ];
}

/** Returns the contents of the table that lets only the cluster reach Mesos-DNS, which lists all tasks. */
export function buildClientFilter(ports: readonly MesosDnsPort[], { sources, lanBridges }: MesosDnsClients): Command[] {
  const entries = ports.map(
    ({ protocol, port, ip }): Rule => [
      is(PORTS[protocol].destination, port),
      ...(ip === undefined ? [] : [hasAddress(DESTINATION, ip)]),
      goto("clients"),
    ],
  );
  return [
    ...FAMILIES.map((family) => {
      const prefixes = mergePrefixes(sources.filter(({ ip }) => ip.family === family)).map(formatPrefix);
      const set = { name: `sources${family}`, key: [ADDRESS_TYPE[family]], intervals: "disjoint" } as const;
      return addSet(TABLE, set, toKeys(prefixes));
    }),
    ...buildChain(TABLE, "clients", [
      ...CLUSTER_LINKS.map((link) => [is(INPUT_LINK, link), accept]),
      ...FAMILIES.map((family) => [inSet([SOURCE[family]], `sources${family}`), accept]),
      ...lanBridges.map((bridge) => [is(INPUT_LINK, bridge), drop]),
      [is(INPUT_KIND, "bridge"), accept],
      [drop],
    ]),
    ...buildChain(TABLE, "input", entries, HOOKS.mesosDns.input),
  ];
}
