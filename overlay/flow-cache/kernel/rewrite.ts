import { type Field, type Operand, slice } from "../../../kernel/bpf/struct.ts";
import type { Direction } from "../../../kernel/links/clsact.ts";
import type { Family } from "../../../lib/address.ts";
import {
  DSCP_MASK,
  defineFrame,
  defineKey,
  ECN,
  ENCAPSULATION,
  ETHER_TYPE,
  type Frame,
  frameOffset,
  OUTER,
  PROTOCOL,
  type Side,
} from "./headers.ts";
import { ENTRY, LEASE } from "./layout.ts";
import { inEntry, inPacket, LOCAL, LOCAL_DEPARTURE, localKey, onStack, type Program, R, SKB } from "./program.ts";

/** The mode and flags of bpf_skb_adjust_room (linux/bpf.h). */
const BPF_ADJ_ROOM_MAC = 1;
const ROOM = {
  fixedGso: 1n << 0n,
  encapIpv4: 1n << 1n,
  encapUdp: 1n << 4n,
  keepChecksum: 1n << 5n,
  encapEthernet: (1n << 6n) | (BigInt(OUTER.ethernet.bytes) << 56n),
  decapToIpv6: 1n << 8n,
  decapUdp: 1n << 10n,
} as const;
const BPF_CSUM_LEVEL_DEC = 2;
/** Flags of bpf_l4_csum_replace. The second keeps a UDP checksum of zero, and never produces one. */
const BPF_F_PSEUDO_HDR = 1 << 4;
const BPF_F_MARK_MANGLED_0 = 1 << 5;
const BPF_F_INGRESS = 1;
const TC_ACT_SHOT = 2;
const MAX_IP_LENGTH = 0xffff;

/** Leaves 0 in r0 on success. On failure, the packet is unchanged. */
function adjustRoom(p: Program, bytes: number, flags: bigint): void {
  p.move("r1", R.skb).move("r2", bytes).move("r3", BPF_ADJ_ROOM_MAC).constant("r4", flags).call("skb_adjust_room");
}

/** Makes room for the outer headers, and tells the offloads about them. */
export function addRoom(p: Program, otherwise: string): void {
  p.get("r0", onStack(LOCAL.length)).jumpIf("r0", ">", MAX_IP_LENGTH - ENCAPSULATION.bytes, otherwise);
  // Each segment gets its own identification, and the helper resets the segment count.
  p.get("r1", SKB.gsoSegments);
  p.block((done) => p.jumpIf("r1", "!=", 0, done).move("r1", 1));
  p.get("r0", inEntry(LEASE.nextOuterId)).put(onStack(LOCAL.outerId), "r0");
  p.compute("add", "r0", "r1").put(inEntry(LEASE.nextOuterId), "r0");
  adjustRoom(p, ENCAPSULATION.bytes, ROOM.fixedGso | ROOM.encapIpv4 | ROOM.encapUdp | ROOM.encapEthernet);
  p.jumpIf("r0", "!=", 0, otherwise);
}

/**
 * Removes the outer headers. Kernels without `gsoFlag` cannot clear the tunnel state of a GSO packet, which would break
 * its segmentation if the container forwards it. Before Linux 6.3, they cannot change the protocol to IPv6 either.
 */
export function decapsulate(p: Program, family: Family, otherwise: string, gsoFlag: bigint = ROOM.decapUdp): void {
  const flags = ROOM.fixedGso | ROOM.keepChecksum | (family === 6 ? ROOM.decapToIpv6 : 0n);
  p.block((done) => {
    adjustRoom(p, -ENCAPSULATION.bytes, flags | gsoFlag);
    p.jumpIf("r0", "==", 0, done).require(SKB.gsoSize, 0, otherwise);
    adjustRoom(p, -ENCAPSULATION.bytes, flags);
    p.jumpIf("r0", "!=", 0, otherwise);
  });
  // The device's verdict on the outer checksum must not count for the inner one.
  p.move("r1", R.skb).move("r2", BPF_CSUM_LEVEL_DEC).call("csum_level");
}

/** Turns a raw packet into a frame without MAC addresses, and returns the frame. */
export function ensureEthernet(p: Program, { hasEthernet, family }: Frame): Frame {
  const frame = defineFrame(family, 0);
  if (hasEthernet) return frame;
  p.move("r1", R.skb).move("r2", frame.ethernet.bytes).move("r3", 0).call("skb_change_head");
  p.block((done) => p.jumpIf("r0", "==", 0, done).move("r0", TC_ACT_SHOT).exit());
  reloadPacket(p, frame.ip);
  p.put(inPacket(frame.ethernet.type), ETHER_TYPE[family]);
  return frame;
}

/** `addressDelta` is the change of the checksum by a translation of the addresses. */
export function decrementTtl(p: Program, frame: Frame, addressDelta?: Operand): void {
  const addDelta = (): void => void (addressDelta && p.get("r0", addressDelta).compute("add", "r2", "r0"));
  p.get("r0", inPacket(frame.ip.ttl)).compute("sub", "r0", 1).put(inPacket(frame.ip.ttl), "r0");
  if (frame.family === 4) {
    // The TTL is the first byte of its word.
    p.get("r2", inPacket(frame.ipv4.checksum))
      .compute("xor", "r2", 0xffff)
      .compute("add", "r2", 0xffff - 1);
    addDelta();
    p.fold("r2").compute("xor", "r2", 0xffff).put(inPacket(frame.ipv4.checksum), "r2");
  } else {
    // IPv6 has no header checksum that would cancel the changes in the device's sum of the whole packet
    // (CHECKSUM_COMPLETE). The hop limit is the second byte of its word.
    p.move("r2", 0xffff - 0x100);
    addDelta();
    p.move("r1", R.skb).call("csum_update");
  }
}

/** Reloads the packet, which must have been resized for `departure`, and writes the outer headers. */
export function writeHeaders(p: Program, departure: Exclude<Side, "raw">, family: Family): void {
  const frame = defineFrame(family, frameOffset(departure));
  reloadPacket(p, frame.ip);
  if (departure === "plain") {
    p.copy(inPacket(frame.ethernet.macs), onStack(slice(LOCAL_DEPARTURE.headers, 0, frame.ethernet.macs.bytes)), 8);
  } else {
    p.copy(inPacket(slice(OUTER.ethernet, 0, frame.ip.offset)), onStack(LOCAL_DEPARTURE.headers), 8);
    completeEncapsulation(p);
  }
  // A peer's lease covers both families.
  p.put(inPacket(frame.ethernet.type), ETHER_TYPE[family]);
}

/** The headers were linear before, so the check is only for the verifier. A half-rewritten packet must not continue. */
function reloadPacket(p: Program, header: Field): void {
  p.block((loaded) => {
    p.block((missing) => p.loadPacket(header, missing).jump(loaded));
    p.move("r0", TC_ACT_SHOT).exit();
  });
}

/** Only the helper knows whether the transport checksum is finished or left to the device (CHECKSUM_PARTIAL). */
export function translate(p: Program, frame: Frame): void {
  const { family, ip, tcp, udp } = frame;
  const updateChecksum = (offset: number, flags: number): void => {
    for (const [delta, scope] of [
      [ENTRY.addressDelta, BPF_F_PSEUDO_HDR],
      [ENTRY.portDelta, 0],
    ] as const) {
      p.move("r1", R.skb).move("r2", offset).move("r3", 0).get("r4", inEntry(delta));
      p.move("r5", flags | scope).call("l4_csum_replace");
    }
  };
  p.block((done) => {
    p.block((notTcp) => {
      p.require(onStack(localKey(family).protocol), PROTOCOL.tcp, notTcp);
      updateChecksum(tcp.checksum.offset, 0);
      p.jump(done);
    });
    updateChecksum(udp.checksum.offset, BPF_F_MARK_MANGLED_0);
  });
  const translated = defineKey(family, ENTRY.translated.offset);
  reloadPacket(p, udp);
  p.copy(inPacket(ip.addresses), inEntry(translated.addresses), 8).copy(inPacket(udp.ports), inEntry(translated.ports));
}

/** Sets the fields of the outer headers that differ between packets. */
function completeEncapsulation(p: Program): void {
  const { ipv4, udp } = OUTER;
  // As in the kernel, the outer header copies the ECN field, except for a congestion mark.
  p.get("r2", onStack(LOCAL.trafficClass)).compute("and", "r2", ECN.mask);
  p.block((done) => p.jumpIf("r2", "!=", ECN.congested, done).move("r2", ECN.capable0));
  p.get("r0", inPacket(ipv4.tos)).compute("and", "r0", DSCP_MASK).compute("or", "r0", "r2");
  p.put(inPacket(ipv4.tos), "r0");
  for (const header of [ipv4, udp]) {
    p.get("r0", SKB.length).compute("sub", "r0", header.offset).swap16("r0").put(inPacket(header.length), "r0");
  }
  p.get("r0", onStack(LOCAL.outerId)).swap16("r0").put(inPacket(ipv4.id), "r0");
  // eBPF cannot request an outer UDP checksum for each segment. Over IPv4, none is needed (RFC 7348 section 5).
  p.put(inPacket(udp.checksum), 0).put(inPacket(ipv4.checksum), 0);
  p.move("r2", 0).addWords("r2", ipv4).fold("r2").compute("xor", "r2", 0xffff).put(inPacket(ipv4.checksum), "r2");
}

/** Adds the packet to the counts of its entry. */
export function countPacket(p: Program): void {
  p.move("r0", 1).atomicAdd(R.entry, LEASE.packets.offset, "r0");
  p.get("r0", onStack(LOCAL.length)).atomicAdd(R.entry, LEASE.byteCount.offset, "r0");
}

/** Sends the packet to a link, where qdiscs, filters and captures still see it. WireGuard gets no Ethernet header. */
export function redirect(p: Program, link: Operand, direction: Direction, tcIndex = 0): void {
  // A token that came with the packet must not pass for netfilter's verdict.
  p.move("r0", tcIndex).put(SKB.tcIndex, "r0");
  p.get("r1", link)
    .move("r2", direction === "ingress" ? BPF_F_INGRESS : 0)
    .call("redirect")
    .exit();
}
