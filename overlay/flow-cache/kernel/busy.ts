import { type Field, slice } from "../../../kernel/bpf/struct.ts";
import type { Family } from "../../../lib/address.ts";
import { COUNTER, COUNTERS, NOTE } from "./layout.ts";
import { inNote, LOCAL, LOCAL_EVENT, localKey, onStack, PASS, type Program, R } from "./program.ts";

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

/** Reports the tuple with which a noted packet has arrived, if its connection is busy. */
export function reportIfBusy(p: Program, family: Family, windowNs = WINDOW_NS): void {
  const key = localKey(family);
  p.requireSample(SAMPLING).copy(onStack(key), inNote(slice(NOTE.key, 0, key.bytes)), 8);
  countSample(p, key, windowNs, PASS);
  p.clear(onStack(LOCAL_EVENT)).copy(onStack(LOCAL_EVENT.subject), onStack(LOCAL.from)).sendEvent("busy", family);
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

  p.get(now, onStack(LOCAL.now));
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
