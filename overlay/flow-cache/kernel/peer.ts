import type { Register } from "../../../kernel/bpf/assembler.ts";
import { type Operand, slice } from "../../../kernel/bpf/struct.ts";
import { requireIpChecksum, requireOuterUdpChecksum, requireUnchangedEcn } from "./checks.ts";
import { defineFrame, type Frame, OUTER, OUTER_SOURCE_PORT, PROTOCOL, type Side, TCP_FLAG } from "./headers.ts";
import { LEASE, NOTE, PEER, STAGE, TOKEN_FLAG } from "./layout.ts";
import { grantLease, notePacket, readLease, requireNotedPacket, TERMS } from "./lease.ts";
import { forEachFamily, listHeaderWords } from "./parse.ts";
import {
  inEntry,
  inNote,
  inPacket,
  LOCAL,
  LOCAL_PEER,
  localKey,
  onStack,
  PASS,
  type Program,
  R,
  SKB,
} from "./program.ts";
import { addRoom, decapsulate, redirect, writeHeaders } from "./rewrite.ts";

// A peer's entries replace only the work between the VXLAN link and the uplink, for TCP connections that have no entry
// of their own. The inner packet still passes the bridge, netfilter and routing.

const DSCP = slice(LOCAL.dscpAndTtl, 1, 1);

/** Writes the key of the peer that sends or receives this frame to the stack. */
export function buildPeerKey(p: Program, { ethernet }: Frame, direction: "sent" | "received"): void {
  const { mac, isReceived } = LOCAL_PEER;
  p.copy(onStack(mac), inPacket(slice(ethernet.macs, direction === "sent" ? 0 : mac.bytes, mac.bytes)));
  p.put(onStack(isReceived), Number(direction === "received"));
}

/** For the egress of the VXLAN link. Both ways to the uplink are synchronous, so packets stay in order. */
export function sendToPeer(p: Program): void {
  const plain = defineFrame(4, 0);
  p.require(SKB.gsoSize, 0).require(SKB.mark, 0).loadPacket(plain.ethernet);
  buildPeerKey(p, plain, "sent");
  p.lookUp(R.entry, "peers", onStack(LOCAL_PEER));
  forEachFamily(p, "plain", (frame) => {
    const arrival = [SKB.link, SKB.priority, onStack(DSCP), ...listHeaderWords("plain", frame)];
    p.require(onStack(localKey(frame.family).protocol), PROTOCOL.tcp);
    computePortHash(p);
    p.block((miss) => {
      readPeerLease(p, "wire", arrival, miss);
      addRoom(p, PASS);
      writeHeaders(p, "wire", frame.family);
      p.get("r1", inEntry(PEER.portCount));
      selectPort(p, onStack(LOCAL.portHash), "r1");
      p.put(inPacket(OUTER_SOURCE_PORT), "r0");
      redirect(p, "egress");
    });
    notePacket(p, frame, { stage: "toPeer", key: onStack(LOCAL_PEER), arrival });
    p.copy(inNote(NOTE.portHash), onStack(LOCAL.portHash), 8).jump(PASS);
  });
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
 * For a parsed packet at the ingress of the uplink. The VXLAN driver has a queue of its own, which this way can
 * overtake. So it takes only the segments whose order does not matter: those without data, a FIN or an RST.
 */
export function receiveFromPeer(p: Program, frame: Frame, gsoDecapFlag: bigint | undefined): void {
  const { family, ip, tcp } = frame;
  const arrival = [SKB.link, ...listHeaderWords("wire", frame)];
  p.require(onStack(localKey(family).protocol), PROTOCOL.tcp).requireData(tcp);
  p.get("r0", onStack(LOCAL.flags)).compute("and", "r0", TCP_FLAG.fin | TCP_FLAG.rst);
  p.jumpIf("r0", "!=", 0, PASS);
  p.get("r0", inPacket(tcp.dataOffset)).compute("rsh", "r0", 4).compute("lsh", "r0", 2).compute("add", "r0", ip.bytes);
  p.get("r1", onStack(LOCAL.length)).jumpIf("r0", "!=", "r1", PASS);
  buildPeerKey(p, frame, "received");
  p.require(SKB.mark, 0).lookUp(R.entry, "peers", onStack(LOCAL_PEER));
  requireIpChecksum(p, OUTER);
  p.block((miss) => {
    readPeerLease(p, "plain", arrival, miss);
    requireUnchangedEcn(p, PASS);
    requireOuterUdpChecksum(p, frame, PASS);
    decapsulate(p, family, PASS, gsoDecapFlag);
    writeHeaders(p, "plain", family);
    redirect(p, "ingress");
  });
  notePacket(p, frame, { stage: "fromPeer", key: onStack(LOCAL_PEER), arrival });
  p.jump(PASS);
}

function readPeerLease(p: Program, departure: Side, arrival: readonly Operand[], miss: string): void {
  const requireTerms = (): void => {
    p.jumpIf(TERMS.now, ">=", TERMS.until, miss);
    p.get("r0", onStack(LOCAL.segment)).get("r1", inEntry(LEASE.maxSegment)).jumpIf("r0", ">", "r1", miss);
  };
  readLease(p, { departure, arrival, miss, requireTerms });
}

/** For the ingress of the VXLAN link. Falls through unless the packet has a token. */
export function learnFromPeer(p: Program): void {
  p.block((notNoted) => {
    const token = R.entry;
    p.get(token, SKB.tcIndex).jumpIf(token, "<", TOKEN_FLAG, notNoted);
    // The note of a connection must survive until its packet reaches the container.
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
    grantLease(p, frame);
    p.jump(PASS);
  });
  p.jump(PASS);
}
