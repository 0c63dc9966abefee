import type { MapSpec } from "../../../../kernel/bpf/map.ts";
import { defineStruct } from "../../../../kernel/bpf/struct.ts";
import type { Family } from "../../../../lib/address.ts";
import { defineKey } from "../headers.ts";

/** All zeros stop the shortcut. */
export const SHORTCUT_TERMS = defineStruct({
  /** No packet takes the shortcut after this time, in nanoseconds of CLOCK_MONOTONIC_COARSE. */
  until: 8,
  /** The generation of the nftables ruleset that the agent has examined, or 0 if no TCP connection may start. */
  ruleset: 4,
  pausesPeers: 4,
});

/** A bridge, one of its ports, or the VXLAN link, which is its own bridge. */
export const LINK = defineStruct({
  bridge: 4,
  /** The bridge's address. */
  mac: 6,
  isTunnel: 2,
  /** The network's address, followed by its mask. */
  range4: 8,
  range6: 32,
});

/** The kernel's way for the packets from one address to another. */
export const ROUTE = defineStruct({
  until: 8,
  generation: 4,
  family: 4,
  /** The link on which the packets arrive. */
  from: 4,
  /** The packet size for which the route's MTU has been checked. */
  maxSegment: 4,
  /** A value of {@link WAY}. */
  way: 4,
  link: 4,
  addresses: 32,
  arrivalMacs: 12,
  macs: 12,
});
/** Routes per CPU. A hash of the addresses selects the slot. */
export const ROUTES = 1024;

/**
 * `bridged` leads to a port of the same bridge, and `port` to a port of another one. `neighbor` leads to a bridge whose
 * port is unknown, through the kernel's neighbor table.
 */
export const WAY = { kernel: 0, bridged: 1, port: 2, tunnel: 3, neighbor: 4 } as const;

export const defineStationKey = (offset = 0) => defineStruct({ bridge: 4, mac: 6, unused: 6 }, offset);
/** The port that has sent from a MAC address. */
export const defineStation = (offset = 0) => defineStruct({ until: 8, link: 4, unused: 4 }, offset);

/** The state of a UDP flow, by the tuple of its first packet. It shows the client to the counts and to conntrack. */
export const defineUdpFlow = (offset = 0) => defineStruct({ until: 8, isAnswered: 8 }, offset);

/** The counts of a client, a server and its port. The key's source port is 0. */
export const EDGE = defineStruct({ attempts: 8, accepted: 8, resets: 8, sentBytes: 8, receivedBytes: 8 });

/** The ports and the sequence number of a recent SYN, which identify its retransmissions. */
export const SYN = defineStruct({ ports: 4, sequence: 4 });
export const SYNS = 32_768;

function defineByTuple(name: string, family: Family, valueBytes: number, capacity: number): MapSpec {
  return { name: `${name}${family}`, type: "lru-hash", keyBytes: defineKey(family).bytes, valueBytes, capacity };
}

export const SHORTCUT_MAPS = {
  terms: { name: "dcos_fc_terms", type: "array", keyBytes: 4, valueBytes: SHORTCUT_TERMS.bytes, capacity: 1 },
  links: { name: "dcos_fc_links", type: "hash", keyBytes: 4, valueBytes: LINK.bytes, capacity: 8192 },
  routes: { name: "dcos_fc_routes", type: "per-cpu-array", keyBytes: 4, valueBytes: ROUTE.bytes, capacity: ROUTES },
  stations: {
    name: "dcos_fc_macs",
    type: "lru-hash",
    keyBytes: defineStationKey().bytes,
    valueBytes: defineStation().bytes,
    capacity: 8192,
  },
  syns: { name: "dcos_fc_syns", type: "array", keyBytes: 4, valueBytes: SYN.bytes, capacity: SYNS },
  udp4: defineByTuple("dcos_fc_udp", 4, defineUdpFlow().bytes, 32_768),
  udp6: defineByTuple("dcos_fc_udp", 6, defineUdpFlow().bytes, 16_384),
  edges4: defineByTuple("dcos_fc_edges", 4, EDGE.bytes, 8192),
  edges6: defineByTuple("dcos_fc_edges", 6, EDGE.bytes, 8192),
} as const satisfies Record<string, MapSpec>;
