import { FAMILIES } from "../../lib/address.ts";
import {
  buildCounterUpdate,
  buildSetDeclarations,
  type CounterKind,
  type CounterTable,
  fillAddressSets,
  HEADER,
  TRAFFIC_TABLE,
} from "./table.ts";

// Counts the TCP handshakes between containers on one bridge, which pass the IP hooks only with bridge netfilter. The
// table uses no connection tracking, because that would change how the host's firewall treats bridged traffic.

const TABLE = `bridge ${TRAFFIC_TABLE}`;
/** A refusal is the only reset with sequence number 0. */
const HANDSHAKE: readonly (readonly [kind: CounterKind, match: string])[] = [
  ["attempts", "tcp flags & (syn | ack) == syn"],
  ["accepted", "tcp flags & (syn | ack) == syn | ack"],
  ["resets", "tcp flags & rst == rst tcp sequence 0"],
];

export const BRIDGE_COUNTERS: CounterTable = {
  family: "bridge",
  declarations: [
    `add table ${TABLE}`,
    ...buildSetDeclarations().map((set) => `add set ${TABLE} ${set}`),
    `add chain ${TABLE} forward { type filter hook forward priority -20 ; policy accept ; }`,
    `add chain ${TABLE} handshake`,
  ],
  buildContents({ containers }) {
    const rules = FAMILIES.flatMap((family) =>
      HANDSHAKE.map(([kind, match]) => {
        const ip = HEADER[family];
        const [client, server, port] = kind === "attempts" ? ["saddr", "daddr", "dport"] : ["daddr", "saddr", "sport"];
        const ends = `${ip} ${client} . ${ip} ${server} . ${ip} ${server} . tcp ${port}`;
        const isLocal = `${ip} saddr @containers${family} ${ip} daddr @containers${family}`;
        return `${isLocal} ${match} ${buildCounterUpdate(family, ends, kind, "tcp")} return`;
      }),
    );
    return [
      ...fillAddressSets(TABLE, "containers", containers),
      `flush chain ${TABLE} forward`,
      `add rule ${TABLE} forward tcp flags & (syn | rst) != 0 goto handshake`,
      `flush chain ${TABLE} handshake`,
      ...rules.map((rule) => `add rule ${TABLE} handshake ${rule}`),
    ];
  },
};
