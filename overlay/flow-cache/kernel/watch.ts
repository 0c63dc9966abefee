import type { Field } from "../../../kernel/bpf/struct.ts";
import { type Frame, TCP_FLAG } from "./headers.ts";
import { COUNTER, COUNTERS, type MapDescriptors, NOTE, STAGE } from "./layout.ts";
import { forEachFamily } from "./parse.ts";
import { sendToPeer } from "./peer.ts";
import { inNote, LOCAL, LOCAL_EVENT, localKey, onStack, PASS, Program, R, SKB } from "./program.ts";

/** One packet in this many is counted. */
const SAMPLING = 8;
const SAMPLES_PER_REPORT = 8;
/**
 * The time in which the samples for a report must arrive. The first packet of each lease takes the kernel's path and
 * pays for the cache too, so caching would slow down a flow with only one or two packets per second.
 */
const WINDOW_NS = 8_000_000_000n;
/** The minimum time between two reports from one counter. */
const QUIET_NS = 1_000_000_000;

export interface WatchOptions {
  /** Includes the code that sends packets to cached peers. It slows down the link's other traffic. */
  readonly hasPeers: boolean;
  /** Replaces the time limit for a report. */
  readonly windowNs: bigint | undefined;
}

/**
 * The program for the egress of a VXLAN link. It reports busy flows, and confirms that noted packets came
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
    p.attempt(() => {
      p.call("get_prandom_u32").compute("and", "r0", SAMPLING - 1);
      p.jumpIf("r0", "!=", 0, PASS);
      forEachFamily(p, "plain", (frame) => {
        p.require(onStack(LOCAL.flags), TCP_FLAG.ack);
        countSample(p, localKey(frame.family), windowNs ?? WINDOW_NS, PASS);
        reportCandidate(p, frame);
        p.jump(PASS);
      });
    });
    if (hasPeers) sendToPeer(p);
  });
}

/**
 * Jumps unless the flow with this key is due for a report. Keys that share a counter vote: another key's sample
 * decrements it, and takes it over at zero. So short flows neither add up to a report nor displace a busy flow. Races
 * between CPUs only lose samples.
 */
function countSample(p: Program, key: Field, windowNs: bigint, notDue: string): void {
  const [hash, counter, samples, now] = [R.note, R.entry, "r1", "r2"] as const;
  const inCounter = (field: Field) => [counter, field] as const;
  p.hash(hash, key);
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
