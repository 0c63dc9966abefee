import type { Request } from "../netlink/netlink.ts";
import { encodeTable } from "../nft/batch.ts";
import { LINK_PROTOCOL } from "../packet-path/rules/agent-fields.ts";
import { hasAnyBit, isWithinRate, startTrace } from "../packet-path/rules/agent-statements.ts";
import { addChain, addRule } from "../packet-path/rules/commands.ts";
import { PROTOCOL, rawField } from "../packet-path/rules/fields.ts";
import { goto, is } from "../packet-path/rules/statements.ts";
import type { DirectRule, DirectStatement } from "../packet-path/rules/syntax.ts";
import { type LegacyTable, locateTraceHook, type TracePosition } from "../packet-path/trace-hooks.ts";
import type { Hook } from "./events.ts";
import { type FieldMatch, IP_LAYOUT, type PacketPattern } from "./headers.ts";

// The temporary table of a capture. It sets `meta nftrace` and never changes a packet's fate. It does not use
// connection tracking, because a `ct` expression would enable tracking in the whole namespace.

/** Each rule marks at most this many packets per second, so that tracing a busy flow stays cheap. */
const MAX_PACKETS_PER_SECOND = 200;
/** A bridge floods these packets, and each copy produces events. */
const MAX_NEIGHBOR_PACKETS_PER_SECOND = 20;
export const NEIGHBOR_SOLICITATION = 135;
const NEIGHBOR_ADVERTISEMENT = 136;
/** The marking rules for ARP and NDP jump to this empty chain. */
export const NEIGHBOR_CHAIN = "neighbor";
const TRACED_HOOKS: readonly Hook[] = ["prerouting", "input", "forward", "output", "postrouting"];

/** The hooks of the iptables-legacy tables that can drop packets. */
const LEGACY_TABLES: readonly (readonly [LegacyTable, readonly Hook[]])[] = [
  ["raw", ["prerouting", "output"]],
  ["mangle", TRACED_HOOKS],
  ["filter", ["input", "forward", "output"]],
  ["security", ["input", "forward", "output"]],
];

/** A base chain. Its policy produces a trace event for each marked packet that passes. */
export type Checkpoint = TracePosition & { readonly chain: string; readonly legacyTable?: LegacyTable };

/**
 * Lists a checkpoint at the start and end of each hook. iptables-legacy produces no trace events, so a checkpoint on
 * each side of its tables shows which table a packet did not leave.
 */
export function listCheckpoints(legacyTables: readonly string[]): Checkpoint[] {
  const edges = TRACED_HOOKS.flatMap((hook): Checkpoint[] => [
    { chain: `${hook}_start`, hook, position: "start" },
    { chain: `${hook}_end`, hook, position: "end" },
  ]);
  const legacy = LEGACY_TABLES.flatMap(([legacyTable, hooks]) =>
    (legacyTables.includes(legacyTable) ? hooks : []).flatMap((hook): Checkpoint[] => [
      { chain: `${hook}_before_${legacyTable}`, hook, position: "before-legacy", legacyTable },
      { chain: `${hook}_after_${legacyTable}`, hook, position: "after-legacy", legacyTable },
    ]),
  );
  return [...edges, ...legacy];
}

export const NAT_CHECKPOINTS = (["prerouting", "output"] as const).map(
  (hook): Checkpoint => ({ chain: `${hook}_nat`, hook, position: "nat" }),
);

export const ARP_CHECKPOINTS = listCheckpoints([]).filter(
  ({ hook, position }) => position === "start" && (hook === "input" || hook === "output"),
);

export function listIngressCheckpoints(devices: readonly string[]): Checkpoint[] {
  const common = { hook: "ingress", position: "start" } as const;
  return devices.map((device, index) => ({ ...common, chain: `ingress_${index}`, device }));
}

/** A marking rule jumps to this empty chain. The jump's trace event thus identifies the pattern. */
export function patternChain(index: number): string {
  return `pattern_${index}`;
}

export interface TraceTable {
  readonly family: "inet" | "bridge" | "netdev" | "arp";
  readonly name: string;
  readonly flags: number;
  readonly checkpoints: readonly Checkpoint[];
  readonly patterns: readonly PacketPattern[];
  /** The neighbor discovery protocols that the table also marks. */
  readonly discovery: readonly ("arp" | "ndp")[];
}

/** Marks packets at every hook, because veth pairs and tunnels clear the mark. */
export function encodeTraceTable(table: TraceTable): Request[] {
  const { family, name, flags, checkpoints, patterns, discovery } = table;
  const markers = [
    ...patterns.map((each, index) => [
      ...buildMatch(each),
      ...buildMarker(patternChain(index), MAX_PACKETS_PER_SECOND),
    ]),
    ...discovery
      .flatMap((protocol) => listDiscoveryMatches(protocol, family))
      .map((match) => [...match, ...buildMarker(NEIGHBOR_CHAIN, MAX_NEIGHBOR_PACKETS_PER_SECOND)]),
  ];
  const commands = [
    ...patterns.map((_, index) => addChain(table, patternChain(index))),
    addChain(table, NEIGHBOR_CHAIN),
    ...checkpoints.map((checkpoint) => addChain(table, checkpoint.chain, locateTraceHook(checkpoint))),
    ...checkpoints
      .filter(({ position }) => position === "start")
      .flatMap(({ chain }) => markers.map((marker) => addRule(table, chain, marker))),
  ];
  return [encodeTable(family, name, flags), ...commands.map((command) => command.toRequest())];
}

function listDiscoveryMatches(protocol: "arp" | "ndp", family: TraceTable["family"]): DirectRule[] {
  if (protocol === "ndp")
    return [NEIGHBOR_SOLICITATION, NEIGHBOR_ADVERTISEMENT].map((value) =>
      buildMatch({ protocol: IP_LAYOUT[6].icmp, fields: [{ offset: 0, bytes: 1, value }] }),
    );
  return [family === "arp" ? [] : [is(LINK_PROTOCOL, "arp")]];
}

function buildMatch({ protocol, fields }: Pick<PacketPattern, "protocol" | "fields">): DirectRule {
  return [is(PROTOCOL, protocol), ...fields.map(matchField)];
}

function buildMarker(chain: string, perSecond: number): DirectRule {
  return [isWithinRate(perSecond), startTrace, goto(chain)];
}

function matchField({ isNetwork, isAnyBit, offset, bytes, value }: FieldMatch): DirectStatement {
  const field = rawField(isNetwork ? "network" : "transport", offset, bytes);
  return isAnyBit ? hasAnyBit(field, value) : is(field, value);
}
