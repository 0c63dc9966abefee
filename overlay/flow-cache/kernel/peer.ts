import type { Register } from "../../../kernel/bpf/assembler.ts";
import { type Operand, slice } from "../../../kernel/bpf/struct.ts";
import { requireIpChecksum, requireOuterUdpChecksum, requireUnchangedEcn } from "./checks.ts";
import { defineFrame, type Frame, OUTER, OUTER_SOURCE_PORT, type Side } from "./headers.ts";
import { CONTROL, LEASE, NOTE, PEER, STAGE, TOKEN_FLAG, UNPACKED } from "./layout.ts";
import { grantLease, notePacket, readLease, requireNotedPacket, TERMS } from "./lease.ts";
import { forEachFamily, listHeaderWords } from "./parse.ts";
import {
  inEntry,
  inNote,
  inPacket,
  LOCAL,
  LOCAL_DEPARTURE,
  LOCAL_PEER,
  onStack,
  PASS,
  type Program,
  R,
  SKB,
} from "./program.ts";
import { addRoom, countPacket, decapsulate, redirect, writeHeaders } from "./rewrite.ts";

// A peer's entries replace the work between the VXLAN link and the uplink.

const DSCP = slice(LOCAL.dscpAndTtl, 1, 1);

/** Finds the entry of the peer that sends or receives this frame. */
function findPeer(p: Program, { ethernet }: Frame, direction: "sent" | "received"): void {
  const { mac, isReceived } = LOCAL_PEER;
  p.loadControl("r1").require(["r1", CONTROL.pausesPeers], 0).require(SKB.mark, 0);
  p.copy(onStack(mac), inPacket(slice(ethernet.macs, direction === "sent" ? 0 : mac.bytes, mac.bytes)));
  p.put(onStack(isReceived), Number(direction === "received"));
  p.lookUp(R.entry, "peers", onStack(LOCAL_PEER));
}

const listSentWords = (frame: Frame): Operand[] => [SKB.priority, onStack(DSCP), ...listHeaderWords("plain", frame)];

/** For the egress of the VXLAN link. Both ways to the uplink are synchronous, so packets stay in order. */
export function sendToPeer(p: Program): void {
  forEachFamily(p, "plain", (frame) => {
    p.block((miss) => encapsulate(p, frame, miss));
    notePacket(p, frame, { stage: "toPeer", key: onStack(LOCAL_PEER), arrival: listSentWords(frame) });
    p.copy(inNote(NOTE.portHash), onStack(LOCAL.portHash), 8).jump(PASS);
  });
}

/** Sends a parsed frame for the VXLAN link to the uplink. Jumps to `miss` if the peer has no lease for the frame. */
export function encapsulate(p: Program, frame: Frame, miss: string): void {
  findPeer(p, frame, "sent");
  computePortHash(p);
  readPeerLease(p, "wire", listSentWords(frame), miss);
  addRoom(p, PASS);
  writeHeaders(p, "wire", frame.family);
  p.get("r1", inEntry(PEER.portCount));
  selectPort(p, onStack(LOCAL.portHash), "r1");
  p.put(inPacket(OUTER_SOURCE_PORT), "r0");
  countPacket(p);
  p.copy(SKB.priority, onStack(LOCAL_DEPARTURE.priority));
  redirect(p, onStack(LOCAL_DEPARTURE.link), "egress");
}

/** The kernel's udp_flow_src_port is repeated, so that a connection takes one route through the underlay both ways. */
function computePortHash(p: Program): void {
  p.move("r1", R.skb).call("get_hash_recalc");
  p.move("r1", "r0").compute32("lsh", "r1", 16).compute32("xor", "r0", "r1").put(onStack(LOCAL.portHash), "r0");
}

/** Leaves one of `count` ports in r0, in network byte order. Overwrites r1. */
function selectPort(p: Program, hash: Operand, count: Register): void {
  p.get("r0", hash).compute("mul", "r0", count).compute("rsh", "r0", 32);
  p.get("r1", inEntry(PEER.firstPort)).compute("add", "r0", "r1").swap16("r0");
}

/**
 * Only newer kernels use the last port of the range, and every second packet shows which kind this is. Passes the
 * packet on if its port fits neither kind, for example because a rule translates it.
 */
function learnPortCount(p: Program): void {
  const [seen, count] = ["r2", "r3"] as const;
  const hash = inNote(NOTE.portHash);
  p.get(seen, inPacket(OUTER_SOURCE_PORT));
  p.get(count, inEntry(PEER.lastPort)).get("r0", inEntry(PEER.firstPort)).compute("sub", count, "r0");
  for (const step of [1, -1]) {
    selectPort(p, hash, count);
    p.compute("add", count, step).block((fits) => p.jumpIf("r0", "==", seen, fits).put(inEntry(PEER.portCount), count));
  }
  p.get(count, inEntry(PEER.portCount)).jumpIf(count, "==", 0, PASS);
  selectPort(p, hash, count);
  p.jumpIf("r0", "!=", seen, PASS);
}

/**
 * For a parsed packet at the ingress of the uplink. `deliver` can take the unpacked frame. The VXLAN driver has a queue
 * on each CPU, which this way could overtake, so packets follow one that is left to the driver until it has come out.
 */
export function receiveFromPeer(
  p: Program,
  frame: Frame,
  gsoDecapFlag: bigint | undefined,
  deliver: (plain: Frame) => void,
): void {
  const { family } = frame;
  const arrival = [SKB.link, ...listHeaderWords("wire", frame)];
  p.attempt(() => {
    findPeer(p, frame, "received");
    requireIpChecksum(p, OUTER);
    p.block((miss) => {
      readPeerLease(p, "plain", arrival, miss);
      p.require(findQueueFlag(p), 0);
      requireUnchangedEcn(p, PASS);
      requireOuterUdpChecksum(p, frame, PASS);
      decapsulate(p, family, PASS, gsoDecapFlag);
      writeHeaders(p, "plain", family);
      countPacket(p);
      p.copy(SKB.priority, onStack(LOCAL_DEPARTURE.priority)).copy(onStack(LOCAL.from), onStack(LOCAL_DEPARTURE.link));
      p.attempt(() => deliver(defineFrame(family, 0)));
      redirect(p, onStack(LOCAL.from), "ingress", UNPACKED);
    });
    notePacket(p, frame, { stage: "fromPeer", key: onStack(LOCAL_PEER), arrival });
  });
  p.put(findQueueFlag(p), 1).jump(PASS);
}

/** Overwrites the note's register. */
function findQueueFlag(p: Program): Operand {
  p.put(onStack(LOCAL.index), 0).lookUp(R.note, "queued", onStack(LOCAL.index));
  return inNote({ offset: 0, bytes: 4 });
}

function readPeerLease(p: Program, departure: Side, arrival: readonly Operand[], miss: string): void {
  const requireTerms = (): void => {
    p.jumpIf(TERMS.now, ">=", TERMS.until, miss);
    p.get("r0", onStack(LOCAL.segment)).get("r1", inEntry(LEASE.maxSegment)).jumpIf("r0", ">", "r1", miss);
  };
  readLease(p, { departure, arrival, miss, requireTerms });
}

/** For a packet that the VXLAN driver has unpacked. Falls through. */
export function learnFromPeer(p: Program): void {
  p.attempt(() => {
    const token = R.entry;
    p.put(findQueueFlag(p), 0);
    p.get(token, SKB.tcIndex).jumpIf(token, "<", TOKEN_FLAG, PASS);
    p.findNote(token).require(inNote(NOTE.stage), STAGE.fromPeer);
    p.put(inNote(NOTE.token), 0).move("r0", 0).put(SKB.tcIndex, "r0");
    p.require(SKB.mark, 0);
    learnPeer(p, "plain");
  });
}

/** Grants a lease for a claimed note. Does not fall through. */
export function learnPeer(p: Program, side: Side): void {
  forEachFamily(p, side, (frame) => {
    requireNotedPacket(p, frame);
    p.lookUp(R.entry, "peers", inNote(NOTE.key));
    if (side === "wire") learnPortCount(p);
    grantLease(p, frame, "vxlan");
    p.jump(PASS);
  });
  p.jump(PASS);
}
