import type { Operand } from "../../../kernel/bpf/struct.ts";
import { MARKS } from "../../../kernel/packet-path/identifiers.ts";
import { learnConnection } from "./connection.ts";
import { learnEdge } from "./edges/learn.ts";
import { splitEnds } from "./headers.ts";
import { KIND, LINK, type MapDescriptors, NOTE, STAGE } from "./layout.ts";
import { claimNote, requireNotedPacket } from "./lease.ts";
import type { LinkRole } from "./model.ts";
import { defineArrival, forEachFamily } from "./parse.ts";
import { learnPeer, sendToPeer } from "./peer.ts";
import { inEntry, inNote, inPacket, LOCAL, onStack, PASS, Program, SKB } from "./program.ts";

const ARRIVAL = defineArrival(NOTE.arrival);

export interface LearnOptions {
  /** Replaces the time within which a connection must send enough packets to be reported. */
  readonly watchWindowNs?: bigint;
}

/** The program for the egress of a link. A noted packet that gets here has been accepted by all of netfilter. */
export function assembleLearn(maps: MapDescriptors, role: LinkRole, { watchWindowNs }: LearnOptions): Uint8Array {
  return Program.assemble(maps, (p) => {
    if (role === "uplink") {
      claimNote(p);
      learnPeer(p.require(SKB.mark, 0).require(inNote(NOTE.stage), STAGE.toPeer), "wire");
      return;
    }
    p.get("r1", SKB.mark).move("r0", "r1").compute("and", "r0", MARKS.anyRequest).put(onStack(LOCAL.verdict), "r0");
    p.compute("xor", "r1", "r0").put(SKB.mark, "r1");
    p.attempt(() => learnForwarded(p, role, watchWindowNs));
    // The host's own packets have no ingress link.
    if (role === "vxlan") sendToPeer(p.get("r0", SKB.ingressLink).jumpIf("r0", "==", 0, PASS));
  });
}

function learnForwarded(p: Program, role: Exclude<LinkRole, "uplink">, watchWindowNs: bigint | undefined): void {
  claimNote(p);
  // Another mark asks for treatment that the cache would not repeat.
  p.require(SKB.mark, 0).require(inNote(NOTE.stage), STAGE.forwarded);
  forEachFamily(p, role === "wireguard" ? "raw" : "plain", (frame) => {
    requireNotedPacket(p, frame);
    identifyEnd(p, inNote(ARRIVAL.link), inNote(splitEnds(ARRIVAL.macs)[1]), onStack(LOCAL.from));
    if (role === "port") identifyEnd(p, SKB.link, inPacket(splitEnds(frame.ethernet.macs)[0]), onStack(LOCAL.to));
    else p.findLink(SKB.link).put(onStack(LOCAL.to), 0);
    p.get("r0", onStack(LOCAL.from)).get("r1", onStack(LOCAL.to)).jumpIf("r0", "==", "r1", PASS);
    p.block((learned) => {
      p.attempt(() => {
        learnEdge(p, frame.family);
        p.jump(learned);
      });
      learnConnection(p, frame, role, watchWindowNs);
    });
    p.jump(PASS);
  });
}

/** Stores a port, or 0 for a tunnel. A bridge can flood a frame to all ports, so the MAC address must match. */
function identifyEnd(p: Program, link: Operand, mac: Operand, end: Operand): void {
  p.findLink(link).put(end, 0);
  p.block((isTunnel) => {
    p.require(inEntry(LINK.kind), KIND.port, isTunnel).jumpIfDifferent(mac, inEntry(LINK.macs), PASS).copy(end, link);
  });
}
