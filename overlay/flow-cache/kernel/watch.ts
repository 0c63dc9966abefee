import { type Field, span, split } from "../../../kernel/bpf/struct.ts";
import { type Frame, TCP_FLAG } from "./headers.ts";
import { COUNTER, COUNTERS, EVENT_PEER, type MapDescriptors, NOTE, STAGE } from "./layout.ts";
import { forEachFamily } from "./parse.ts";
import { buildPeerKey, sendToPeer } from "./peer.ts";
import { inNote, LOCAL, LOCAL_EVENT, LOCAL_PEER, localKey, onStack, PASS, Program, R, SKB } from "./program.ts";

/** One packet in this many is counted. */
const SAMPLING = 8;
const SAMPLES_PER_REPORT = 8;
/** The time in which the samples for a report must arrive. */
const WINDOW_NS = {
  // The first packet of each lease takes the kernel's path and pays for the cache too, so caching would slow down a
  // flow with only one or two packets per second.
  flow: 8_000_000_000n,
  // Counts handshakes. At a lower rate, the CPU time saved is not worth the gaps in captures and counters.
  peer: 250_000_000n,
} as const;
/** The minimum time between two reports from one counter. */
const QUIET_NS = 1_000_000_000;
/** A prime near 2^32 divided by the golden ratio, as a signed number. */
const HASH_MULTIPLIER = 0x9e3779b1 | 0;

export interface WatchOptions {
  /** Includes the code that sends packets to cached peers. It slows down the link's other traffic. */
  readonly hasPeers: boolean;
  /** Replaces both time limits for a report. */
  readonly windowNs: bigint | undefined;
}

/**
 * The program for the egress of a VXLAN link. It reports busy flows and peers, and confirms that noted packets came
 * this way.
 */
export function assembleWatch(maps: MapDescriptors, { hasPeers, windowNs }: WatchOptions): Uint8Array {
  return Program.assemble(maps, (p) => {
    p.block((notNoted) => {
      const token = R.entry;
      p.get(token, SKB.tcIndex).jumpIf(token, "==", 0, notNoted).findNote(token);
      p.require(inNote(NOTE.stage), STAGE.sent).require(SKB.mark, 0);
      p.put(inNote(NOTE.stage), STAGE.tunneled).jump(PASS);
    });
    // The host's own packets have no ingress link.
    p.get("r0", SKB.ingressLink).jumpIf("r0", "==", 0, PASS);
    p.block((done) => {
      p.call("get_prandom_u32").compute("and", "r0", SAMPLING - 1);
      p.jumpIf("r0", "!=", 0, done);
      forEachFamily(p, "plain", (frame) => {
        p.block((notData) => {
          p.require(onStack(LOCAL.flags), TCP_FLAG.ack, notData);
          countSample(p, localKey(frame.family), windowNs ?? WINDOW_NS.flow, done);
          reportCandidate(p, frame);
          p.jump(done);
        });
        p.get("r0", onStack(LOCAL.flags)).compute("and", "r0", TCP_FLAG.syn).jumpIf("r0", "==", 0, done);
        buildPeerKey(p, frame, "sent");
        countSample(p, LOCAL_PEER, windowNs ?? WINDOW_NS.peer, done);
        reportPeer(p, frame);
        p.jump(done);
      });
    });
    if (hasPeers) sendToPeer(p);
  });
}

/**
 * Jumps unless the flow or peer with this key is due for a report. Keys that share a counter vote: another key's sample
 * decrements it, and takes it over at zero. So short flows neither add up to a report nor displace a busy flow. Races
 * between CPUs only lose samples.
 */
function countSample(p: Program, key: Field, windowNs: bigint, notDue: string): void {
  const [hash, counter, samples, now] = [R.note, R.entry, "r1", "r2"] as const;
  const inCounter = (field: Field) => [counter, field] as const;
  p.move(hash, 0);
  for (const piece of split(key, 4)) {
    p.get("r0", onStack(piece)).compute32("xor", hash, "r0").compute32("mul", hash, HASH_MULTIPLIER);
    p.move("r0", hash).compute32("rsh", "r0", 15).compute32("xor", hash, "r0");
  }
  p.move("r0", hash).compute("and", "r0", COUNTERS - 1);
  p.put(onStack(LOCAL.index), "r0").lookUp(counter, "counters", onStack(LOCAL.index));

  p.call("ktime_get_coarse_ns").move(now, "r0");
  p.block((isRunning) => {
    p.get("r0", inCounter(COUNTER.windowEnd)).jumpIf(now, "<", "r0", isRunning);
    p.constant("r0", windowNs).compute("add", "r0", now).put(inCounter(COUNTER.windowEnd), "r0");
    p.put(inCounter(COUNTER.samples), 0);
  });

  p.get(samples, inCounter(COUNTER.samples));
  p.block((isOurs) => {
    p.get("r0", inCounter(COUNTER.hash)).jumpIf("r0", "==", hash, isOurs);
    p.block((isFree) => {
      p.jumpIf(samples, "==", 0, isFree);
      p.compute("sub", samples, 1).put(inCounter(COUNTER.samples), samples).jump(notDue);
    });
    p.put(inCounter(COUNTER.hash), hash);
  });
  p.compute("add", samples, 1).put(inCounter(COUNTER.samples), samples);
  p.jumpIf(samples, "<", SAMPLES_PER_REPORT, notDue).put(inCounter(COUNTER.samples), 0);

  p.get("r0", inCounter(COUNTER.quietUntil)).jumpIf(now, "<", "r0", notDue);
  p.compute("add", now, QUIET_NS).put(inCounter(COUNTER.quietUntil), now);
}

function reportCandidate(p: Program, { family }: Frame): void {
  p.put(onStack(LOCAL_EVENT.kind), family);
  p.copy(onStack(LOCAL_EVENT.subject), SKB.link).copy(onStack(LOCAL_EVENT.detail), SKB.ingressLink);
  p.sendEvent(localKey(family).bytes);
}

function reportPeer(p: Program, { family }: Frame): void {
  p.put(onStack(LOCAL_EVENT.kind), EVENT_PEER + family);
  p.copy(onStack(span(LOCAL_EVENT.subject, LOCAL_EVENT.detail)), onStack(LOCAL_PEER));
  p.sendEvent(localKey(family).bytes);
}
