import type { VipPool } from "../../cluster/networks/vip-pools.ts";
import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { CONNTRACK_LABELS } from "../../kernel/packet-path/identifiers.ts";
import {
  ADDRESS_FAMILY,
  CLIENT,
  CLIENT_PORT,
  constant,
  INPUT_TYPE,
  LENGTH,
  ORIGINAL_DESTINATION_PORT,
  PORTS,
  SERVER,
} from "../../kernel/packet-path/rules/agent-fields.ts";
import {
  addToSet,
  countInSet,
  hasDirection,
  hasLabel,
  hasTcpFlags,
  isAtLeast,
  isBetween,
  isSampled,
  lacksLabel,
  lacksStatus,
  setLabel,
} from "../../kernel/packet-path/rules/agent-statements.ts";
import { addChain, addTable, deleteChain, flushChain, refillChain } from "../../kernel/packet-path/rules/commands.ts";
import {
  type AddressField,
  DESTINATION,
  ORIGINAL_DESTINATION,
  PROTOCOL,
  SOURCE,
} from "../../kernel/packet-path/rules/fields.ts";
import {
  ADDRESS_TYPE,
  addSet,
  changeKeys,
  flushSet,
  type SetSpec,
  toKeys,
} from "../../kernel/packet-path/rules/sets.ts";
import {
  accept,
  goto,
  hasStatus,
  inSet,
  is,
  isNot,
  jump,
  leaveChain,
  notInSet,
} from "../../kernel/packet-path/rules/statements.ts";
import type { Command, Key, Rule, Table } from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES, type Family, formatIp, formatPrefix, type Ip, type Prefix, parseIp } from "../../lib/address.ts";
import { PROBE_PORTS } from "../../lib/net/probe-ports.ts";

// The nftables table that counts traffic. It only observes: no rule drops or changes a packet.

export const TRAFFIC_TABLE = "dcos_traffic";

/** The maximum number of counters per address family. An edge has up to seven, and typically four. */
export const MAX_COUNTERS = 32_768;
/** A counter expires this long after its last packet, so a restarted agent can catch up for this long. */
export const COUNTER_TIMEOUT_MS = 120_000;
/** The time for which the `resumed` sets remember when a counter's packets began. */
export const RESUMED_TIMEOUT_MS = 60_000;
/** Bytes are counted for one in this many packets. Large packets carry most bytes and cost more anyway. */
export const SAMPLING_RATES = { large: 16, small: 64 } as const;
const LARGE_PACKET_BYTES = 8192;
/** The client address of all visitors, so that their number cannot fill the sets. */
const VISITOR_ADDRESSES = { 4: "0.0.0.0", 6: "::" } as const;

export function isVisitor(client: string): boolean {
  return client === VISITOR_ADDRESSES[4] || client === VISITOR_ADDRESSES[6];
}

/** A counter's kind is stored in its key by index, so change the order only together with a set name. */
export const KINDS = [
  "attempts",
  "accepted",
  "resets",
  "sent_large",
  "received_large",
  "sent_small",
  "received_small",
] as const;
export type CounterKind = (typeof KINDS)[number];
export const PROTOCOLS = ["tcp", "udp"] as const;

export const EDGE_SETS = { 4: "edges4", 6: "edges6" } as const;
export const RESUMED_SETS = { 4: "resumed4", 6: "resumed6" } as const;
export const OVERFLOW_SET = "overflow";

/** The connections of host processes that are counted. */
export type HostClients = "all" | "vips" | "none";

export interface TableInput {
  /** The addresses of this node's containers. */
  readonly containers: readonly Prefix[];
  readonly host: readonly Ip[];
  /** The addresses whose connections the other nodes count. If undefined, visitors are not counted. */
  readonly cluster: readonly Prefix[] | undefined;
  readonly hostClients: HostClients;
  readonly vipPools: readonly VipPool[];
  /** The host's connections to these ports are the agent's own traffic. */
  readonly agentPorts: readonly number[];
  readonly vxlanPort: number;
  readonly countsBytes: boolean;
}

/** The layout of a table of counters. */
export interface CounterTable {
  readonly family: "inet" | "bridge";
  /** The commands that create the table's sets and empty chains. */
  readonly declarations: readonly Command[];
  /** Returns the commands that replace the rules and the input sets. The counters are preserved. */
  buildContents(input: TableInput): Command[];
}

type HostRules = Readonly<Record<"output" | "input", readonly Rule[]>>;

const TABLE: Table = { family: "inet", name: TRAFFIC_TABLE };
const { answered: ANSWERED, visitor: VISITOR } = CONNTRACK_LABELS;

/** Each packet passes one of these chains. */
const BASE_CHAINS = new Map(Object.entries({ ...HOOKS.counters, ...HOOKS.inputCounters }));
const FIRST_INPUT = "first_input";
/** Every base chain slows down all packets of the host, but a NAT chain sees only the first one of a connection. */
const USE_FIRST_INPUT = [
  deleteChain(TABLE, "input"),
  addChain(TABLE, FIRST_INPUT, HOOKS.firstInputCounters.input),
  ...refillChain(TABLE, FIRST_INPUT, [[goto("first")]]),
];
const REMOVE_FIRST_INPUT = [addChain, flushChain, deleteChain].map((build) => build(TABLE, FIRST_INPUT));
const AGENT_PORTS: SetSpec = { name: "agent_ports", key: ["inet_service"] };

export const IP_COUNTERS: CounterTable = { family: "inet", declarations: buildDeclarations(), buildContents };

function defineRangeSet(name: string, family: Family): SetSpec {
  return { name: `${name}${family}`, key: [ADDRESS_TYPE[family]], intervals: "merged" };
}

function defineHostSet(family: Family): SetSpec {
  return { name: `host${family}`, key: [ADDRESS_TYPE[family]] };
}

/** Returns the sets that both tables have. */
export function listCommonSets(): SetSpec[] {
  return FAMILIES.flatMap((family) => {
    const address = ADDRESS_TYPE[family];
    const timed = (name: string, timeoutMs: number, size: number): SetSpec => ({
      name,
      // nft lists and reloads keys of at most five fields, so the last field holds both the protocol and the kind.
      key: [address, address, address, "inet_service", "mark"],
      dynamic: { timeoutSeconds: timeoutMs / 1000, size },
      gcSeconds: 20,
    });
    return [
      timed(EDGE_SETS[family], COUNTER_TIMEOUT_MS, MAX_COUNTERS),
      timed(RESUMED_SETS[family], RESUMED_TIMEOUT_MS, 2 * MAX_COUNTERS),
      defineRangeSet("containers", family),
    ];
  });
}

function buildDeclarations(): Command[] {
  const sets: SetSpec[] = [
    ...listCommonSets(),
    ...FAMILIES.flatMap((family) => [defineHostSet(family), defineRangeSet("cluster", family)]),
    { name: OVERFLOW_SET, key: ["inet_proto"], dynamic: { size: 8 } },
    AGENT_PORTS,
  ];
  return [
    addTable(TABLE),
    ...sets.map((set) => addSet(TABLE, set)),
    ...Object.keys(buildChains({ output: [], input: [] }, true, true)).map(declareChain),
  ];
}

function declareChain(name: string): Command {
  return addChain(TABLE, name, BASE_CHAINS.get(name));
}

function fillSet(table: Table, set: SetSpec, values: readonly (string | number)[]): Command[] {
  return [flushSet(table, set), ...changeKeys("add", table, set, toKeys([...new Set(values)].sort()))];
}

/** Replaces the elements of the sets `NAME4` and `NAME6`. */
export function fillAddressSets(table: Table, name: string, prefixes: readonly Prefix[]): Command[] {
  return FAMILIES.flatMap((family) =>
    fillSet(table, defineRangeSet(name, family), prefixes.filter(({ ip }) => ip.family === family).map(formatPrefix)),
  );
}

function buildContents(input: TableInput): Command[] {
  const { containers, host, cluster, hostClients, agentPorts, countsBytes } = input;
  const chains = {
    ...buildChains(buildHostRules(input), countsBytes, cluster !== undefined),
    counted: buildPacketRules(countsBytes),
  };
  return [
    ...fillAddressSets(TABLE, "containers", containers),
    ...fillAddressSets(TABLE, "cluster", cluster ?? []),
    ...FAMILIES.flatMap((family) =>
      fillSet(TABLE, defineHostSet(family), host.filter((ip) => ip.family === family).map(formatIp)),
    ),
    ...fillSet(TABLE, AGENT_PORTS, agentPorts),
    ...["counted", "input"].map(declareChain),
    ...Object.entries(chains).flatMap(([name, rules]) => refillChain(TABLE, name, rules)),
    ...(hostClients === "none" ? USE_FIRST_INPUT : REMOVE_FIRST_INPUT),
  ];
}

/** Most packets of an established connection evaluate only these rules, without any set lookup. */
function buildPacketRules(countsBytes: boolean): Rule[] {
  return [
    [lacksStatus("assured"), jump("opening")],
    ...(countsBytes ? [[isSampled(SAMPLING_RATES.large), goto("sample")]] : []),
  ];
}

function buildHostRules({ hostClients, vipPools, vxlanPort, countsBytes }: TableInput): HostRules {
  const all = [[is(PORTS.udp.destination, vxlanPort), accept], ...buildPacketRules(countsBytes)];
  if (hostClients === "all") return { output: all, input: all };
  // A refused connection is not translated, and a literal virtual IP is not in a pool.
  const pools = vipPools.map(({ min, max }) => [isBetween(ORIGINAL_DESTINATION[min.family], min, max)]);
  const select = (direction: "original" | "reply", containerEnd: AddressField): Rule[] => {
    const containers = FAMILIES.map((family) => [
      hasDirection(direction),
      inSet([containerEnd[family]], `containers${family}`),
    ]);
    const vips = hostClients === "vips" ? [[hasStatus("dnat")], ...pools] : [];
    return [...containers, ...vips].map((matches) => [...matches, goto("counted")]);
  };
  return { output: select("reply", DESTINATION), input: select("original", SOURCE) };
}

function buildChains(
  hostRules: HostRules,
  countsBytes: boolean,
  countsVisitors: boolean,
): Record<string, readonly Rule[]> {
  const isSyn = hasTcpFlags(["syn", "rst"], "==", ["syn"]);
  const isUdp = is(PROTOCOL, "udp");
  const select = [jump("select")];
  return {
    forward: buildPacketRules(countsBytes),
    ...hostRules,
    // Conntrack confirms a connection after its first packet has passed all hooks.
    opening: [
      [hasDirection("reply"), lacksLabel(ANSWERED), goto("answer")],
      [hasDirection("original"), lacksStatus("confirmed"), goto("first")],
    ],
    first: [select, [isSyn, goto("attempts")], [isUdp, goto("attempts")]],
    answer: [
      select,
      [setLabel(ANSWERED)],
      [isSyn, goto("accepted")],
      [hasTcpFlags(["rst"], "==", ["rst"]), goto("resets")],
      [isUdp, goto("accepted")],
    ],
    sample: [
      [isAtLeast(LENGTH, LARGE_PACKET_BYTES), goto("large")],
      [isSampled(SAMPLING_RATES.small / SAMPLING_RATES.large), goto("small")],
    ],
    large: [select, [hasDirection("original"), goto("sent_large")], [goto("received_large")]],
    small: [select, [hasDirection("original"), goto("sent_small")], [goto("received_small")]],
    select: buildSelectRules(countsVisitors),
    from_host: [
      ...PROTOCOLS.map((protocol) => [
        is(PROTOCOL, protocol),
        inSet([ORIGINAL_DESTINATION_PORT], AGENT_PORTS.name),
        accept,
      ]),
      [is(PROTOCOL, "tcp"), isBetween(CLIENT_PORT, PROBE_PORTS.task.min, PROBE_PORTS.task.max), accept],
    ],
    ...Object.fromEntries(
      KINDS.flatMap((kind): [string, Rule[]][] => [
        [kind, [[hasLabel(VISITOR), goto(`visitor_${kind}`)], ...buildCountRules(kind, false)]],
        [`visitor_${kind}`, buildCountRules(kind, true)],
      ]),
    ),
  };
}

/** The chain returns only for this node's clients and visitors, so that the cluster counts each connection once. */
function buildSelectRules(countsVisitors: boolean): Rule[] {
  return [
    [isNot(PROTOCOL, "tcp"), isNot(PROTOCOL, "udp"), accept],
    // The output hook has already seen this packet.
    [is(INPUT_TYPE, "loopback"), accept],
    ...FAMILIES.map((family) => [inSet([CLIENT[family]], `containers${family}`), leaveChain]),
    ...FAMILIES.map((family) => [inSet([CLIENT[family]], `host${family}`), goto("from_host")]),
    ...(countsVisitors ? FAMILIES : []).map((family) => [
      hasStatus("dnat"),
      notInSet([CLIENT[family]], `cluster${family}`),
      setLabel(VISITOR),
      leaveChain,
    ]),
    [accept],
  ];
}

/** A rule ends early if its set is full, so the last rule sees the packets that could not be counted. */
function buildCountRules(kind: CounterKind, isVisitor: boolean): Rule[] {
  const rules = FAMILIES.flatMap((family) =>
    PROTOCOLS.map((protocol) => {
      const client = isVisitor ? constant(parseIp(VISITOR_ADDRESSES[family])) : CLIENT[family];
      const ends = [client, ORIGINAL_DESTINATION[family], SERVER[family], ORIGINAL_DESTINATION_PORT];
      const guard = isVisitor ? [is(ADDRESS_FAMILY, family)] : [];
      return [...guard, is(PROTOCOL, protocol), ...buildCounterUpdate(family, ends, kind, protocol), leaveChain];
    }),
  );
  return [...rules, [countInSet([PROTOCOL], OVERFLOW_SET)]];
}

/** `ends` is the client, the destination, the backend and the destination's port. */
export function buildCounterUpdate(family: Family, ends: Key, kind: CounterKind, protocol: "tcp" | "udp"): Rule {
  const key = [...ends, constant(KINDS.indexOf(kind) * PROTOCOLS.length + PROTOCOLS.indexOf(protocol))];
  return [countInSet(key, EDGE_SETS[family]), addToSet(key, RESUMED_SETS[family])];
}
