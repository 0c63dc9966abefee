import { HOOKS } from "../../kernel/packet-path/hooks.ts";
import { PORTS, TCP_SEQUENCE } from "../../kernel/packet-path/rules/agent-fields.ts";
import { hasTcpFlags } from "../../kernel/packet-path/rules/agent-statements.ts";
import { addChain, addTable, refillChain } from "../../kernel/packet-path/rules/commands.ts";
import { DESTINATION, SOURCE } from "../../kernel/packet-path/rules/fields.ts";
import { addSet } from "../../kernel/packet-path/rules/sets.ts";
import { goto, inSet, is, leaveChain } from "../../kernel/packet-path/rules/statements.ts";
import type { Rule, Table } from "../../kernel/packet-path/rules/syntax.ts";
import { FAMILIES } from "../../lib/address.ts";
import {
  buildCounterUpdate,
  type CounterKind,
  type CounterTable,
  fillAddressSets,
  listCommonSets,
  TRAFFIC_TABLE,
} from "./table.ts";

// Counts the TCP handshakes between containers on one bridge, which pass the IP hooks only with bridge netfilter. The
// table uses no connection tracking, because that would change how the host's firewall treats bridged traffic.

const TABLE: Table = { family: "bridge", name: TRAFFIC_TABLE };
/** A refusal is the only reset with sequence number 0. */
const HANDSHAKE: readonly (readonly [kind: CounterKind, matches: Rule])[] = [
  ["attempts", [hasTcpFlags(["syn", "ack"], "==", ["syn"])]],
  ["accepted", [hasTcpFlags(["syn", "ack"], "==", ["syn", "ack"])]],
  ["resets", [hasTcpFlags(["rst"], "==", ["rst"]), is(TCP_SEQUENCE, 0)]],
];

export const BRIDGE_COUNTERS: CounterTable = {
  family: "bridge",
  declarations: [
    addTable(TABLE),
    ...listCommonSets().map((set) => addSet(TABLE, set)),
    addChain(TABLE, "forward", HOOKS.bridgeCounters.forward),
    addChain(TABLE, "handshake"),
  ],
  buildContents({ containers }) {
    const rules = FAMILIES.flatMap((family) =>
      HANDSHAKE.map(([kind, matches]) => {
        const [source, destination] = [SOURCE[family], DESTINATION[family]];
        const ends =
          kind === "attempts"
            ? [source, destination, destination, PORTS.tcp.destination]
            : [destination, source, source, PORTS.tcp.source];
        const isLocal = [source, destination].map((end) => inSet([end], `containers${family}`));
        return [...isLocal, ...matches, ...buildCounterUpdate(family, ends, kind, "tcp"), leaveChain];
      }),
    );
    return [
      ...fillAddressSets(TABLE, "containers", containers),
      ...refillChain(TABLE, "forward", [[hasTcpFlags(["syn", "rst"], "!=", []), goto("handshake")]]),
      ...refillChain(TABLE, "handshake", rules),
    ];
  },
};
