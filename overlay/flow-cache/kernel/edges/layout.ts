import type { MapSpec } from "../../../../kernel/bpf/map.ts";
import { defineStruct } from "../../../../kernel/bpf/struct.ts";
import type { Family } from "../../../../lib/address.ts";
import { defineKey } from "../headers.ts";

/** A client, a server, a protocol and the server's port, which the kernel has accepted. The key's source port is 0. */
export const defineEdge = (offset = 0) =>
  defineStruct(
    {
      /** The port through which the kernel has reached each end, or 0 for an end behind a tunnel. */
      clientLink: 4,
      serverLink: 4,
      attempts: 8,
      accepted: 8,
      resets: 8,
      // These are estimated from a sample.
      sentBytes: 8,
      receivedBytes: 8,
      packets: 8,
    },
    offset,
  );

/** A connection on an edge, by the tuple of its client's packets. Each direction writes its own FIN field. */
export const defineFlow = (offset = 0) => defineStruct({ until: 8, isAnswered: 4, requestFin: 2, replyFin: 2 }, offset);

export const [EDGE, FLOW] = [defineEdge(), defineFlow()];

/** How long a flow lasts after a packet. Except for `closed`, these are the defaults of conntrack. */
export const TIMEOUT_SECONDS = { closed: 5, unanswered: 30, datagrams: 120, stream: 432_000 } as const;

/** A fragmented datagram. Its value is the ports, or 0 if one of its fragments has gone to the kernel. */
export const defineDatagram = (offset = 0) => defineStruct({ addresses: 32, id: 4, link: 4 }, offset);

/** An eviction would stall an open connection, so a full map leaves new ones to the kernel instead. */
function defineByTuple(name: string, family: Family, valueBytes: number, capacity: number): MapSpec {
  return { name: `${name}${family}`, type: "hash", keyBytes: defineKey(family).bytes, valueBytes, capacity };
}

export const EDGE_MAPS = {
  edges4: defineByTuple("dcos_fc_edge", 4, EDGE.bytes, 16_384),
  edges6: defineByTuple("dcos_fc_edge", 6, EDGE.bytes, 8192),
  flows4: defineByTuple("dcos_fc_flow", 4, FLOW.bytes, 131_072),
  flows6: defineByTuple("dcos_fc_flow", 6, FLOW.bytes, 65_536),
  datagrams: {
    name: "dcos_fc_frags",
    type: "lru-hash",
    keyBytes: defineDatagram().bytes,
    valueBytes: 4,
    capacity: 1024,
  },
} as const satisfies Record<string, MapSpec>;
