import type { MapSpec } from "../../../kernel/bpf/map.ts";
import { defineStruct } from "../../../kernel/bpf/struct.ts";
import type { Family } from "../../../lib/address.ts";
import { MAX_CONNECTIONS, MAX_PEERS } from "./datapath.ts";
import { defineKey } from "./headers.ts";
import { SHORTCUT_MAPS } from "./shortcut/layout.ts";

export const MAX_KEY_BYTES = defineKey(6).bytes;
/** Room for the words that identify the way on which a packet arrived. See `listArrivalWords`. */
const ARRIVAL_BYTES = 48;
/** The outer Ethernet, IPv4, UDP and VXLAN headers, and the inner Ethernet header. */
const HEADERS_BYTES = 64;

/** How packets leave. Towards a container, only the MAC addresses at the start of `headers` are used. */
export function defineDeparture(offset: number) {
  return defineStruct({ link: 4, priority: 4, headers: HEADERS_BYTES }, offset);
}

const LEASE_SIZES = {
  // A learn program writes these fields while `sequence` is odd, and a take program discards what it has
  // read if `sequence` was odd or has changed.
  sequence: 8,
  /** The end of the lease, in nanoseconds of CLOCK_MONOTONIC_COARSE. */
  until: 8,
  generation: 4,
  /** The largest packet that the kernel has forwarded in this lease. This replaces all MTU checks. */
  maxSegment: 4,
  arrival: ARRIVAL_BYTES,
  departure: defineDeparture(0).bytes,

  // Written by the programs at any time.
  packets: 8,
  byteCount: 8,
  /** The next identification of the outer IPv4 header. */
  nextOuterId: 4,
};

/** The start of both kinds of entry. */
export const LEASE = defineStruct(LEASE_SIZES);

/** One direction of a connection. */
export const ENTRY = defineStruct({
  ...LEASE_SIZES,
  /** 0, or a value of {@link END}. */
  ended: 2,
  /** 1 if the VXLAN driver decapsulates this entry's packets. See `handOver`. */
  isHandedOver: 2,

  // Written by the agent when it creates the entry.
  id: 4,
  isReply: 2,
  isTranslated: 2,
  /** The change of the Internet checksum by the translation of the addresses, and of the ports (RFC 1624). */
  addressDelta: 4,
  portDelta: 4,
  /** The tuple with which packets must leave, in the format of a key. */
  translated: MAX_KEY_BYTES,
});

/** One direction of the tunnel to a peer. */
export const PEER = defineStruct({
  ...LEASE_SIZES,
  // The host's range of local ports, which the agent writes.
  firstPort: 4,
  lastPort: 4,
  /** The number of these ports that the VXLAN driver uses, or 0 until the learn program has found out. */
  portCount: 4,
});

/** The key of a {@link PEER}, with the MAC address of the peer's VXLAN link. */
export function definePeerKey(offset = 0) {
  return defineStruct({ mac: 6, isReceived: 2 }, offset);
}

export const END = { closing: 1, reset: 2, translation: 3 } as const;

/** A packet that has an entry and is on its way through the kernel. */
export const NOTE = defineStruct({
  /** The end of the lease that this packet can earn. */
  until: 8,
  generation: 4,
  /** The packet's `tc_index`, or 0 if the note is free. */
  token: 4,
  /** A value of {@link STAGE}. */
  stage: 4,
  family: 4,
  segment: 4,
  dscpAndTtl: 4,
  fingerprint: 8,
  key: MAX_KEY_BYTES,
  arrival: ARRIVAL_BYTES,
  /** In stage `toPeer`, the hash that selects the outer source port. */
  portHash: 8,
});

/**
 * A connection's note starts as `sent` by a container or `received` from the uplink, and the watch program turns `sent`
 * into `tunneled`. The other stages are for the entries of a peer.
 */
export const STAGE = { sent: 1, tunneled: 2, received: 3, toPeer: 4, fromPeer: 5 } as const;

/** Notes per CPU. The low bits of a token select the note. */
export const NOTES = 128;
/** Set in every token. */
export const TOKEN_FLAG = 0x8000;
/** The `tc_index` of a packet that the uplink's take program leaves to the tunnel's. */
export const HANDED_OVER = 0x7dc0;
/** The `tc_index` of a packet that the uplink's take program has unpacked, and that must take the kernel's path. */
export const UNPACKED = 0x7dc1;

export const CONTROL = defineStruct({
  /** No lease lasts beyond this time. */
  deadline: 8,
  leaseNs: 8,
  /** A lease is valid only in the generation in which its packet arrived. */
  generation: 8,
});

/** A counter for the flow that currently dominates one hash bucket. */
export const COUNTER = defineStruct({ hash: 4, samples: 4, windowEnd: 8, quietUntil: 8 });
export const COUNTERS = 16_384;

/** The start of a record in the ring buffer. A key follows if `kind` includes an address family. */
export function defineEvent(offset = 0) {
  return defineStruct({ kind: 4, subject: 4, detail: 4, unused: 4 }, offset);
}

/** For this kind, `subject` is the entry's ID and `detail` the reason. For candidates, they are the two links. */
export const EVENT_ENDED = 0;

function defineFlows(family: Family): MapSpec {
  const name = `dcos_fc_flows${family}`;
  const keyBytes = defineKey(family).bytes;
  return { name, type: "hash", keyBytes, valueBytes: ENTRY.bytes, capacity: 2 * MAX_CONNECTIONS };
}

/** The next run recognizes the maps by these properties. If a layout changes but keeps its size, rename the map. */
export const MAPS = {
  control: { name: "dcos_fc_control", type: "array", keyBytes: 4, valueBytes: CONTROL.bytes, capacity: 1 },
  counters: { name: "dcos_fc_counts", type: "array", keyBytes: 4, valueBytes: COUNTER.bytes, capacity: COUNTERS },
  notes: { name: "dcos_fc_notes", type: "per-cpu-array", keyBytes: 4, valueBytes: NOTE.bytes, capacity: NOTES },
  events: { name: "dcos_fc_events", type: "ring", keyBytes: 0, valueBytes: 0, capacity: 128 << 10 },
  flows4: defineFlows(4),
  flows6: defineFlows(6),
  peers: {
    name: "dcos_fc_peers",
    type: "hash",
    keyBytes: definePeerKey().bytes,
    valueBytes: PEER.bytes,
    capacity: 2 * MAX_PEERS,
  },
  /** Nonzero while the VXLAN driver may have a packet in this CPU's queue. */
  queued: { name: "dcos_fc_queued", type: "per-cpu-array", keyBytes: 4, valueBytes: 8, capacity: 1 },
  ...SHORTCUT_MAPS,
} as const satisfies Record<string, MapSpec>;

export type MapName = keyof typeof MAPS;

/** Returns the descriptor of a map. */
export type MapDescriptors = (name: MapName) => number;
