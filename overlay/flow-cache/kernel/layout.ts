import type { MapSpec } from "../../../kernel/bpf/map.ts";
import { defineStruct } from "../../../kernel/bpf/struct.ts";
import type { Family } from "../../../lib/address.ts";
import { EDGE_MAPS } from "./edges/layout.ts";
import { defineKey } from "./headers.ts";
import { MAX_CONNECTIONS, MAX_PEERS } from "./model.ts";

export const MAX_KEY_BYTES = defineKey(6).bytes;
/** Room for the words that identify the way on which a packet arrived. See `listArrivalWords`. */
const ARRIVAL_BYTES = 48;
/** The outer Ethernet, IPv4, UDP and VXLAN headers, and the inner Ethernet header. */
const HEADERS_BYTES = 64;

/** How packets leave. Only a peer's packets to the uplink use more of `headers` than the MAC addresses. */
export function defineDeparture(offset: number) {
  return defineStruct({ link: 4, priority: 4, kind: 4, unused: 4, headers: HEADERS_BYTES }, offset);
}

/** The start of a departure, up to the end of its MAC addresses. */
export const SHORT_DEPARTURE_BYTES = 32;

/** The kinds of link. As the kind of a departure, `port` implies a hop, and `bridged` does not. */
export const KIND = { port: 0, vxlan: 1, wireguard: 2, bridged: 3 } as const;

/** A link whose packets the programs may take. A tunnel is its own bridge. */
export const LINK = defineStruct({
  kind: 2,
  isJudged: 1,
  allowsLeases: 1,
  bridge: 4,
  /** The MAC addresses of the container and of the bridge. */
  macs: 12,
  unused: 4,
  /** The network's address, followed by its mask. */
  range4: 8,
  range6: 32,
});

/** The kernel's way for the packets from one address to another. */
export const ROUTE = defineStruct({
  until: 8,
  generation: 4,
  family: 4,
  /** The link on which the packets arrive, and the port that they must reach, or 0 for any tunnel. */
  from: 4,
  to: 4,
  /** The packet size for which the route's MTU has been checked. */
  maxSegment: 4,
  arrivalMacs: 12,
  addresses: 32,
  departure: SHORT_DEPARTURE_BYTES,
});
/** Routes per CPU. A hash of the addresses selects the slot. */
export const ROUTES = 1024;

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
  ended: 4,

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

/** A packet that is on its way through the kernel. */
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

/** `forwarded` leads from a port or a tunnel to another one. The other stages lie between VXLAN and the uplink. */
export const STAGE = { forwarded: 1, toPeer: 2, fromPeer: 3 } as const;

/** Notes per CPU. The low bits of a token select the note. */
export const NOTES = 128;
/** Set in every token. */
export const TOKEN_FLAG = 0x8000;
/** The `tc_index` of a packet that the uplink's take program has unpacked and passed to the VXLAN link. */
export const UNPACKED = 0x7dc1;

export const CONTROL = defineStruct({
  /** After this time, no lease lasts, no flow starts, and open flows return to the kernel. */
  deadline: 8,
  leaseNs: 8,
  /** Leases, routes and notes are valid only in the generation in which their packet arrived. */
  generation: 4,
  /** The generation of the nftables ruleset that the agent has examined, or 0 to learn and start nothing. */
  ruleset: 4,
  pausesPeers: 8,
});

/** A counter for the flow that currently dominates one hash bucket. */
export const COUNTER = defineStruct({ hash: 4, samples: 4, windowEnd: 8, quietUntil: 8 });
export const COUNTERS = 16_384;

/** The start of a record in the ring buffer. A key follows if `family` is not 0. */
export function defineEvent(offset = 0) {
  return defineStruct({ kind: 4, family: 4, subject: 4, detail: 4 }, offset);
}

/** `subject` is the sender's port or 0 for `busy`. For `ended`, it is the entry's ID, and `detail` is the reason. */
export const EVENT = { ended: 0, busy: 1, learned: 2 } as const;

function defineConnections(family: Family): MapSpec {
  const name = `dcos_fc_conns${family}`;
  const keyBytes = defineKey(family).bytes;
  return { name, type: "hash", keyBytes, valueBytes: ENTRY.bytes, capacity: 2 * MAX_CONNECTIONS };
}

/** The next run recognizes the maps by these properties. If a layout changes but keeps its size, rename the map. */
export const MAPS = {
  control: { name: "dcos_fc_control", type: "array", keyBytes: 4, valueBytes: CONTROL.bytes, capacity: 1 },
  counters: { name: "dcos_fc_counts", type: "array", keyBytes: 4, valueBytes: COUNTER.bytes, capacity: COUNTERS },
  notes: { name: "dcos_fc_notes", type: "per-cpu-array", keyBytes: 4, valueBytes: NOTE.bytes, capacity: NOTES },
  events: { name: "dcos_fc_events", type: "ring", keyBytes: 0, valueBytes: 0, capacity: 128 << 10 },
  links: { name: "dcos_fc_links", type: "hash", keyBytes: 4, valueBytes: LINK.bytes, capacity: 8192 },
  routes: { name: "dcos_fc_routes", type: "per-cpu-array", keyBytes: 4, valueBytes: ROUTE.bytes, capacity: ROUTES },
  connections4: defineConnections(4),
  connections6: defineConnections(6),
  peers: {
    name: "dcos_fc_peers",
    type: "hash",
    keyBytes: definePeerKey().bytes,
    valueBytes: PEER.bytes,
    capacity: 2 * MAX_PEERS,
  },
  /** Nonzero while the VXLAN driver may have a packet in this CPU's queue. */
  queued: { name: "dcos_fc_queued", type: "per-cpu-array", keyBytes: 4, valueBytes: 8, capacity: 1 },
  ...EDGE_MAPS,
} as const satisfies Record<string, MapSpec>;

export type MapName = keyof typeof MAPS;

/** Returns the descriptor of a map. */
export type MapDescriptors = (name: MapName) => number;
