import type { Register } from "../../../kernel/bpf/assembler.ts";
import { type Operand, slice, span } from "../../../kernel/bpf/struct.ts";
import type { LinkRole } from "./datapath.ts";
import { ECN, type Frame, OUTER, PROTOCOL, type Side, TCP_FLAG } from "./headers.ts";
import { CONTROL, ENTRY, HANDED_OVER, type MapDescriptors, NOTE, STAGE, TOKEN_FLAG } from "./layout.ts";
import { arrivalSlot, forEachFamily, listArrivalWords, loadFingerprint } from "./parse.ts";
import { inEntry, inNote, inPacket, LOCAL, localKey, onStack, PASS, Program, R, SKB } from "./program.ts";
import { addRoom, decapsulate, redirect, rewritePacket } from "./rewrite.ts";

/** The cache forwards an RST for this long after the lease. The agent releases an idle connection sooner. */
const RESET_GRACE_NS = 30_000_000_000n;
const BPF_CSUM_LEVEL_QUERY = 0;
const MAX_CSUM_LEVEL = 3;

/**
 * The program for the ingress of a link. It forwards a packet itself if the packet's entry has a lease. Otherwise it
 * notes the packet for the learn program and leaves it to the kernel.
 */
export function assembleTake(maps: MapDescriptors, role: LinkRole, gsoDecapFlag?: bigint): Uint8Array {
  return Program.assemble(maps, (p) => {
    if (role === "tunnel") p.require(SKB.tcIndex, HANDED_OVER).move("r0", 0).put(SKB.tcIndex, "r0");
    forEachFamily(p, sideOf(role), (frame) => takePacket(p, role, frame, gsoDecapFlag));
  });
}

function sideOf(role: LinkRole): Side {
  return role === "uplink" ? "wire" : "plain";
}

function takePacket(p: Program, role: LinkRole, frame: Frame, gsoDecapFlag: bigint | undefined): void {
  const arrival = listArrivalWords(sideOf(role), frame);
  const [miss, unsuitable] = [p.uniqueLabel("miss"), p.uniqueLabel("unsuitable")];
  p.lookUp(R.entry, `flows${frame.family}`, onStack(LOCAL.key)).require(inEntry(ENTRY.ended), 0);
  p.require(SKB.mark, 0);
  if (role === "uplink") {
    p.require(inEntry(ENTRY.isHandedOver), 0, unsuitable);
    requireIpChecksum(p, OUTER);
  }
  if (frame.family === 4) requireIpChecksum(p, frame);
  p.call("ktime_get_coarse_ns").put(onStack(LOCAL.now), "r0");
  readLease(p, role, arrival, miss);

  if (role === "container") addRoom(p, unsuitable);
  if (role === "uplink") {
    requireUnchangedEcn(p, unsuitable);
    requireOuterUdpChecksum(p, frame, unsuitable);
    decapsulate(p, frame.family, unsuitable, gsoDecapFlag);
  }
  rewritePacket(p, role === "container" ? "wire" : "plain", frame.family);
  p.block((done) => p.require(onStack(LOCAL.flags), TCP_FLAG.rst, done).endEntry("reset"));
  redirect(p);

  p.label(unsuitable);
  if (role === "uplink") handOver(p);
  if (role === "container") holdBackFollowers(p);
  p.label(miss);
  leaveToKernel(p, role, arrival, frame);
  p.jump(PASS);
}

/**
 * Lets the VXLAN driver decapsulate the packet, and the tunnel's take program continue from there. That is slower, but
 * still skips routing, netfilter and the bridge. The entry keeps to this way so that its packets stay in order.
 */
function handOver(p: Program): void {
  p.put(inEntry(ENTRY.isHandedOver), 1).move("r0", HANDED_OVER).put(SKB.tcIndex, "r0").jump(PASS);
}

/** Later packets must not overtake one that takes the kernel's path, so they follow it until one has been learned. */
function holdBackFollowers(p: Program): void {
  p.put(inEntry(ENTRY.maxSegment), 0);
}

function requireIpChecksum(p: Program, { ip }: Frame): void {
  p.move("r2", 0).addWords("r2", ip).fold("r2").jumpIf("r2", "!=", 0xffff, PASS);
}

/** Copies the departure to the stack if the lease covers this packet. This is the reader of the sequence lock. */
function readLease(p: Program, role: LinkRole, arrival: readonly Operand[], miss: string): void {
  const sequence = "r5";
  loadSequence(p, sequence);
  p.move("r0", sequence).compute("and", "r0", 1).jumpIf("r0", "!=", 0, miss);
  arrival.forEach((word, index) => {
    p.get("r0", word).get("r1", inEntry(arrivalSlot(ENTRY.arrival, index)));
    p.jumpIf("r0", "!=", "r1", miss);
  });
  requireValidLease(p, miss);
  const linkAndMacs = slice(ENTRY.departure, 0, 24);
  p.copy(onStack(LOCAL.departure), inEntry(role === "container" ? ENTRY.departure : linkAndMacs), 8);
  loadSequence(p, "r0");
  p.jumpIf("r0", "!=", sequence, miss);
}

/** x86 keeps loads in order. Other CPUs need a barrier, and eBPF has one only as part of an atomic operation. */
function loadSequence(p: Program, dst: Register): void {
  if (process.arch === "x64") p.get(dst, inEntry(ENTRY.sequence));
  else p.move(dst, 0).fetchAndAdd(R.entry, ENTRY.sequence.offset, dst);
}

/** Preserves r5. */
function requireValidLease(p: Program, miss: string): void {
  const [control, now, until] = ["r2", "r3", "r4"] as const;
  p.loadControl(control).jumpIfDifferent(inEntry(ENTRY.generation), [control, CONTROL.generation], miss);
  p.get(now, onStack(LOCAL.now)).get(until, inEntry(ENTRY.until));
  p.block((valid) => {
    p.block((notData) => {
      p.require(onStack(LOCAL.flags), TCP_FLAG.ack, notData).jumpIf(now, ">=", until, miss);
      p.get("r0", onStack(LOCAL.segment)).get("r1", inEntry(ENTRY.maxSegment)).jumpIf("r0", "<=", "r1", valid);
      holdBackFollowers(p);
      p.jump(miss);
    });
    // Conntrack has missed most of the connection and could drop an RST as invalid, so the cache forwards it.
    p.compute("and", "r0", ~TCP_FLAG.ack).jumpIf("r0", "!=", TCP_FLAG.rst, miss).put(onStack(LOCAL.flags), "r0");
    p.require(SKB.gsoSize, 0, miss).get("r0", [control, CONTROL.deadline]).jumpIf(now, ">=", "r0", miss);
    p.constant("r0", RESET_GRACE_NS).compute("add", until, "r0").jumpIf(now, ">=", until, miss);
  });
}

/** Accepts the combinations of ECN fields for which decapsulation changes and logs nothing (RFC 6040 section 4.2). */
function requireUnchangedEcn(p: Program, otherwise: string): void {
  const [outer, inner] = ["r2", "r3"] as const;
  p.get(outer, inPacket(OUTER.ip.tos)).compute("and", outer, ECN.mask);
  p.get(inner, onStack(LOCAL.trafficClass)).compute("and", inner, ECN.mask);
  p.block((unchanged) => {
    p.jumpIf(outer, "==", inner, unchanged).jumpIf(outer, "==", ECN.notCapable, unchanged);
    p.jumpIf(outer, "!=", ECN.capable0, otherwise).jumpIf(inner, "==", ECN.notCapable, otherwise);
  });
}

/**
 * Checks the outer UDP checksum without reading the payload. A correct inner segment sums to the complement of its
 * pseudo-header, so the outer checksum follows from the headers alone. If the payload is damaged, the container's check
 * of the inner checksum fails. This is the reverse of the kernel's local checksum offload.
 */
function requireOuterUdpChecksum(p: Program, { family, ip, udp }: Frame, otherwise: string): void {
  const [outer, inner] = ["r2", "r3"] as const;
  const addPseudoHeader = (sum: Register, frame: Pick<Frame, "ip" | "udp">): void => {
    p.addWords(sum, frame.ip.addresses);
    p.get("r0", SKB.length).compute("sub", "r0", frame.udp.offset).swap16("r0").compute("add", sum, "r0");
  };
  p.block((correct) => {
    p.get("r0", inPacket(OUTER.udp.checksum)).jumpIf("r0", "==", 0, correct);
    // GRO has verified each segment, or the packet never left this machine.
    p.get("r0", SKB.gsoSize).jumpIf("r0", "!=", 0, correct);
    p.move(outer, PROTOCOL.udp << 8).addWords(outer, span(OUTER.udp, ip));
    addPseudoHeader(outer, OUTER);
    p.get(inner, onStack(localKey(family).protocol)).swap16(inner);
    addPseudoHeader(inner, { ip, udp });
    p.fold(outer).fold(inner).jumpIf(outer, "==", inner, correct);
    // The inner datagram may have no checksum. The helper fails unless the device has verified the outer one.
    p.move("r1", R.skb).move("r2", BPF_CSUM_LEVEL_QUERY).call("csum_level");
    p.jumpIf("r0", ">", MAX_CSUM_LEVEL, otherwise);
  });
}

/** Ends the entry for a SYN, FIN or RST, and notes an ordinary packet. */
function leaveToKernel(p: Program, role: LinkRole, arrival: readonly Operand[], frame: Frame): void {
  p.block((ordinary) => {
    p.get("r0", onStack(LOCAL.flags)).jumpIf("r0", "==", TCP_FLAG.ack, ordinary).jumpIf("r0", "==", 0, PASS);
    p.endEntry("closing").jump(PASS);
  });
  const token = R.entry;
  p.call("get_prandom_u32").move(token, "r0").compute("and", token, 0xffff).compute("or", token, TOKEN_FLAG);
  p.selectNote(token).loadPacket(frame.udp);
  noteLeaseTerms(p);
  p.put(inNote(NOTE.stage), role === "container" ? STAGE.sent : STAGE.received).put(inNote(NOTE.family), frame.family);
  p.copy(inNote(NOTE.key), onStack(localKey(frame.family)));
  p.copy(inNote(NOTE.segment), onStack(LOCAL.segment)).copy(inNote(NOTE.dscpAndTtl), onStack(LOCAL.dscpAndTtl));
  loadFingerprint(p, "r2", frame);
  p.put(inNote(NOTE.fingerprint), "r2");
  arrival.forEach((word, index) => {
    p.get("r0", word).put(inNote(arrivalSlot(NOTE.arrival, index)), "r0");
  });
  p.put(inNote(NOTE.token), token).put(SKB.tcIndex, token);
}

/** The terms date from before netfilter's verdict, so a revocation also covers the packets that are under way. */
function noteLeaseTerms(p: Program): void {
  const [control, until] = ["r2", "r3"] as const;
  p.loadControl(control).get("r0", [control, CONTROL.generation]).put(inNote(NOTE.generation), "r0");
  p.get(until, onStack(LOCAL.now)).get("r0", [control, CONTROL.leaseNs]).compute("add", until, "r0");
  p.block((done) => p.get("r0", [control, CONTROL.deadline]).jumpIf(until, "<=", "r0", done).move(until, "r0"));
  p.put(inNote(NOTE.until), until);
}
