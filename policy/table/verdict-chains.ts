import { MARKS } from "../../kernel/packet-path/identifiers.ts";
import { CLIENT, NO_PORT, SERVER, SERVER_PORT } from "../../kernel/packet-path/rules/agent-fields.ts";
import { clearMark, resetTcp, restoreDestination } from "../../kernel/packet-path/rules/agent-statements.ts";
import { PROTOCOL } from "../../kernel/packet-path/rules/fields.ts";
import { hasState, isNot } from "../../kernel/packet-path/rules/statements.ts";
import type { DirectField, DirectStatement, Key } from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES } from "../../lib/address.ts";
import type { Direction } from "../model.ts";
import { type DenialOutcome, defineDenialSets } from "./denial-sets.ts";
import { PROTOCOLS, rangeOf } from "./keys.ts";
import type { Chain, TableRule, TableSet } from "./objects.ts";
import { KNOWN, NODES, SELF } from "./sets.ts";
import type { Site } from "./site.ts";
import { accept, count, drop, goto, inRange, inSet, isProtocol, isSyn, jump, notInSet } from "./statements.ts";

/** The end of a connection that a direction's policies select, and the end that their rules match. */
export const SUBJECT = { ingress: SERVER, egress: CLIENT } as const;
export const PEER = { ingress: CLIENT, egress: SERVER } as const;

/** The chains for a packet that no rule allows. */
export interface VerdictChains {
  /** Counts and drops the packet, and resets a TCP connection with a known peer. */
  readonly refuse: Chain;
  /** Counts and drops the packet. Unlike `refuse`, it is valid in the postrouting hook. */
  readonly discard: Chain;
  /** Counts the connection and accepts the packet. */
  readonly audit: Chain;
}

export function buildVerdictChains(site: Site, direction: Direction): VerdictChains {
  const countRefused = buildCountChain("count", "refused", direction, (key, set) => [count(key, set)]);
  const countAudited = buildCountChain("count", "audited", direction, (key, set) => [count(key, set)]);
  const noteAudited = buildCountChain("note", "audited", direction, (key, set) => [
    notInSet(key, set),
    count(key, set),
  ]);
  const acceptSelf = FAMILIES.map((family) => [inSet([CLIENT[family], SERVER[family]], SELF[family]), accept]);
  const refuse: TableRule[] = [
    ...acceptSelf,
    // A reset for one stray packet could end an allowed connection.
    [hasState("invalid", "untracked"), drop],
    // Conntrack takes the sender of the first packet that it sees for the client, which can be wrong in mid-stream.
    [hasState("new"), isSyn(false), drop],
    [jump(countRefused)],
    ...buildResetRules(site, direction),
    [drop],
  ];
  const audit: TableRule[] = [
    ...acceptSelf,
    // The flow cache must not repeat this verdict, because each connection is counted.
    [clearMark(MARKS.anyRequest)],
    [hasState("new"), jump(countAudited)],
    // A connection that was opened before the policy existed is counted once.
    [hasState("established"), jump(noteAudited)],
    [accept],
  ];
  return {
    refuse: { name: `refuse_${direction}`, rules: refuse },
    discard: { name: `discard_${direction}`, rules: [[jump(countRefused)], [drop]] },
    audit: { name: `audit_${direction}`, rules: audit },
  };
}

/**
 * An overlay address without a workload can be a new container whose identity is still on its way. Its packets are
 * dropped silently, so that a retransmission succeeds.
 */
function buildResetRules({ networks }: Site, direction: Direction): TableRule[] {
  const peer = PEER[direction];
  const restore = FAMILIES.flatMap((family) => [
    restoreDestination(family, "original"),
    restoreDestination(family, "reply"),
  ]);
  const reset: Chain = { name: "reset_tcp", rules: [...restore, [isProtocol("tcp"), resetTcp], [drop]] };
  return [
    ...[KNOWN, NODES].flatMap((sets) => FAMILIES.map((family) => [inSet([peer[family]], sets[family]), goto(reset)])),
    ...networks.flatMap(({ ranges }) => ranges.map((range) => [inRange(peer, rangeOf(range)), drop])),
    [goto(reset)],
  ];
}

/** Each protocol has its own rule, because nft can list a connection's port only if the rule names the protocol. */
function buildCountChain(
  verb: string,
  outcome: DenialOutcome,
  direction: Direction,
  record: (key: Key<DirectStatement>, set: TableSet) => TableRule,
): Chain {
  const sets = defineDenialSets(outcome, direction);
  const rules = FAMILIES.flatMap((family) => {
    const recordWith = (port: DirectField) => record([CLIENT[family], SERVER[family], PROTOCOL, port], sets[family]);
    return [
      ...PROTOCOLS.map((protocol) => [isProtocol(protocol), ...recordWith(SERVER_PORT)]),
      [...PROTOCOLS.map((protocol) => isNot(PROTOCOL, protocol)), ...recordWith(NO_PORT)],
    ];
  });
  return { name: `${verb}_${outcome}_${direction}`, rules };
}
