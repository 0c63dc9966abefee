import type { Side } from "./headers.ts";
import { ENTRY, type MapDescriptors, NOTE, STAGE } from "./layout.ts";
import { claimNote, grantLease, requireNotedPacket } from "./lease.ts";
import { forEachFamily } from "./parse.ts";
import { learnPeer } from "./peer.ts";
import { inEntry, inNote, LOCAL, localKey, onStack, PASS, Program, R, SKB } from "./program.ts";

/**
 * The program for the egress of a container's veth (`plain`) or of the uplink (`wire`). A noted packet that gets here
 * has been accepted by netfilter, so its entry gets a lease to send other packets the same way.
 */
export function assembleLearn(maps: MapDescriptors, side: Side): Uint8Array {
  return Program.assemble(maps, (p) => {
    claimNote(p);
    // A mark asks for treatment that the cache would not repeat.
    p.require(SKB.mark, 0);
    if (side === "wire") p.block((notPeer) => learnPeer(p.require(inNote(NOTE.stage), STAGE.toPeer, notPeer), side));
    p.require(inNote(NOTE.stage), side === "wire" ? STAGE.tunneled : STAGE.received);
    forEachFamily(p, side, (frame) => {
      requireNotedPacket(p, frame);
      p.lookUp(R.entry, `flows${frame.family}`, inNote(NOTE.key)).require(inEntry(ENTRY.ended), 0);
      p.block((mistranslated) => {
        p.jumpIfDifferent(onStack(localKey(frame.family)), inEntry(ENTRY.translated), mistranslated);
        requireOneHop(p);
        grantLease(p, frame);
        p.jump(PASS);
      });
      p.endEntry("translation").jump(PASS);
    });
  });
}

/** The take programs decrement the TTL and keep the DSCP. A flow whose rules do anything else is never cached. */
function requireOneHop(p: Program): void {
  p.get("r0", onStack(LOCAL.dscpAndTtl)).compute("add", "r0", 1);
  p.get("r1", inNote(NOTE.dscpAndTtl)).jumpIf("r0", "!=", "r1", PASS);
}
