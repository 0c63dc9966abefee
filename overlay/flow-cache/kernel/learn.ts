import { span } from "../../../kernel/bpf/struct.ts";
import { type Frame, OUTER, type Side } from "./headers.ts";
import { defineDeparture, ENTRY, type MapDescriptors, NOTE, STAGE, TOKEN_FLAG } from "./layout.ts";
import { forEachFamily, loadFingerprint } from "./parse.ts";
import { inEntry, inNote, inPacket, LOCAL, localKey, onStack, PASS, Program, R, SKB } from "./program.ts";

const DEPARTURE = defineDeparture(ENTRY.departure.offset);

/**
 * The program for the egress of a container's veth (`plain`) or of the uplink (`wire`). A noted packet that gets here
 * has been accepted by netfilter, so its entry gets a lease to send other packets the same way.
 */
export function assembleLearn(maps: MapDescriptors, side: Side): Uint8Array {
  return Program.assemble(maps, (p) => {
    claimNote(p);
    // A mark asks for treatment that the cache would not repeat.
    p.require(inNote(NOTE.stage), side === "wire" ? STAGE.tunneled : STAGE.received).require(SKB.mark, 0);
    forEachFamily(p, side, (frame) => {
      requireNotedPacket(p, frame);
      p.lookUp(R.entry, `flows${frame.family}`, inNote(NOTE.key)).require(inEntry(ENTRY.ended), 0);
      p.block((mistranslated) => {
        p.jumpIfDifferent(onStack(localKey(frame.family)), inEntry(ENTRY.translated), mistranslated);
        requireOneHop(p);
        whileLocked(p, () => grantLease(p, frame));
        p.jump(PASS);
      });
      p.endEntry("translation").jump(PASS);
    });
  });
}

/** Finds the packet's note, and removes the token from both. */
function claimNote(p: Program): void {
  const token = R.entry;
  p.get(token, SKB.tcIndex).jumpIf(token, "<", TOKEN_FLAG, PASS);
  p.move("r0", 0).put(SKB.tcIndex, "r0");
  p.findNote(token).put(inNote(NOTE.token), 0);
}

/** A token has only 15 random bits, so compare the packet itself too. */
function requireNotedPacket(p: Program, frame: Frame): void {
  p.require(inNote(NOTE.family), frame.family);
  p.jumpIfDifferent(onStack(LOCAL.segment), inNote(NOTE.segment), PASS);
  loadFingerprint(p, "r2", frame);
  p.get("r0", inNote(NOTE.fingerprint)).jumpIf("r0", "!=", "r2", PASS);
}

/** The take programs decrement the TTL and keep the DSCP. A flow whose rules do anything else is never cached. */
function requireOneHop(p: Program): void {
  p.get("r0", onStack(LOCAL.dscpAndTtl)).compute("add", "r0", 1);
  p.get("r1", inNote(NOTE.dscpAndTtl)).jumpIf("r0", "!=", "r1", PASS);
}

/** Emits `body`, which must not jump out, as the writer of a sequence lock. If another CPU is writing, gives up. */
function whileLocked(p: Program, body: () => void): void {
  p.get("r2", inEntry(ENTRY.sequence)).compute("and", "r2", ~1);
  p.move("r0", "r2").move("r1", "r2").compute("add", "r1", 1);
  p.compareAndSwap(R.entry, ENTRY.sequence.offset, "r1").jumpIf("r0", "!=", "r2", PASS);
  body();
  p.move("r1", 1).fetchAndAdd(R.entry, ENTRY.sequence.offset, "r1");
}

function grantLease(p: Program, { ethernet }: Frame): void {
  // A running lease is not extended, so that its largest packet is checked against the path MTU again.
  p.block((done) => {
    p.block((expired) => {
      p.jumpIfDifferent(inNote(NOTE.generation), inEntry(ENTRY.generation), expired);
      p.call("ktime_get_coarse_ns").get("r1", inEntry(ENTRY.until)).jumpIf("r0", ">=", "r1", expired);
      p.get("r0", inNote(NOTE.segment)).get("r1", inEntry(ENTRY.maxSegment)).jumpIf("r0", "<=", "r1", done);
      p.put(inEntry(ENTRY.maxSegment), "r0").jump(done);
    });
    p.copy(inEntry(ENTRY.until), inNote(NOTE.until), 8).copy(inEntry(ENTRY.generation), inNote(NOTE.generation));
    p.copy(inEntry(ENTRY.maxSegment), inNote(NOTE.segment));
    p.call("get_prandom_u32").put(inEntry(ENTRY.nextOuterId), "r0");
  });
  p.copy(inEntry(ENTRY.arrival), inNote(NOTE.arrival), 8);
  p.copy(inEntry(DEPARTURE.link), SKB.link).copy(inEntry(DEPARTURE.priority), SKB.priority);
  p.copy(inEntry(DEPARTURE.headers), inPacket(span(OUTER.ethernet, ethernet)), 8);
}
