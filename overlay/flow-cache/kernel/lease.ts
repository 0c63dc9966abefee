import type { Register } from "../../../kernel/bpf/assembler.ts";
import { type Operand, slice, span } from "../../../kernel/bpf/struct.ts";
import { type Frame, OUTER, type Side } from "./headers.ts";
import { CONTROL, defineDeparture, KIND, LEASE, NOTE, SHORT_DEPARTURE_BYTES, STAGE, TOKEN_FLAG } from "./layout.ts";
import { arrivalSlot, loadFingerprint } from "./parse.ts";
import { inEntry, inNote, inPacket, LOCAL, onStack, PASS, type Program, R, SKB } from "./program.ts";

// The life of a lease: a packet is noted, the kernel forwards it, a learn program grants the lease, and later packets
// read it. Connections and peers share this code, and edges use the notes.

const DEPARTURE = defineDeparture(LEASE.departure.offset);

export interface NoteOptions {
  readonly stage: keyof typeof STAGE;
  /** The packet's tuple, or the key of its peer. */
  readonly key: Operand;
  readonly arrival: readonly Operand[];
}

/** Describes the packet in a note, and gives both the same token. Overwrites the entry's register. */
export function notePacket(p: Program, frame: Frame, { stage, key, arrival }: NoteOptions): void {
  const token = R.entry;
  p.call("get_prandom_u32").move(token, "r0").compute("and", token, 0xffff).compute("or", token, TOKEN_FLAG);
  p.selectNote(token).loadPacket(frame.udp);
  noteLeaseTerms(p);
  p.put(inNote(NOTE.stage), STAGE[stage]).put(inNote(NOTE.family), frame.family).copy(inNote(NOTE.key), key);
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

/** Finds the packet's note, and removes the token from both. */
export function claimNote(p: Program): void {
  const token = R.entry;
  p.get(token, SKB.tcIndex).jumpIf(token, "<", TOKEN_FLAG, PASS);
  p.move("r0", 0).put(SKB.tcIndex, "r0");
  p.findNote(token).put(inNote(NOTE.token), 0);
}

/** A token has only 15 random bits, so compare the packet itself too. */
export function requireNotedPacket(p: Program, frame: Frame): void {
  p.require(inNote(NOTE.family), frame.family);
  p.jumpIfDifferent(onStack(LOCAL.segment), inNote(NOTE.segment), PASS);
  loadFingerprint(p, "r2", frame);
  p.get("r0", inNote(NOTE.fingerprint)).jumpIf("r0", "!=", "r2", PASS);
}

/** Lets the entry repeat the way of the noted packet. This is the writer of the sequence lock. */
export function grantLease(p: Program, { hasEthernet, ethernet }: Frame, kind: keyof typeof KIND): void {
  // If another CPU is writing, give up.
  p.get("r2", inEntry(LEASE.sequence)).compute("and", "r2", ~1);
  p.move("r0", "r2").move("r1", "r2").compute("add", "r1", 1);
  p.compareAndSwap(R.entry, LEASE.sequence.offset, "r1").jumpIf("r0", "!=", "r2", PASS);
  // A running lease is not extended, so that its largest packet is checked against the path MTU again.
  p.block((done) => {
    p.block((expired) => {
      p.jumpIfDifferent(inNote(NOTE.generation), inEntry(LEASE.generation), expired);
      p.requireBefore(inEntry(LEASE.until), expired);
      p.get("r0", inNote(NOTE.segment)).get("r1", inEntry(LEASE.maxSegment)).jumpIf("r0", "<=", "r1", done);
      p.put(inEntry(LEASE.maxSegment), "r0").jump(done);
    });
    p.copy(inEntry(LEASE.until), inNote(NOTE.until), 8).copy(inEntry(LEASE.generation), inNote(NOTE.generation));
    p.copy(inEntry(LEASE.maxSegment), inNote(NOTE.segment));
    p.call("get_prandom_u32").put(inEntry(LEASE.nextOuterId), "r0");
  });
  p.copy(inEntry(LEASE.arrival), inNote(NOTE.arrival), 8);
  p.copy(inEntry(DEPARTURE.link), SKB.link).copy(inEntry(DEPARTURE.priority), SKB.priority);
  p.put(inEntry(DEPARTURE.kind), KIND[kind]);
  if (hasEthernet) p.copy(inEntry(DEPARTURE.headers), inPacket(span(OUTER.ethernet, ethernet)), 8);
  p.move("r1", 1).fetchAndAdd(R.entry, LEASE.sequence.offset, "r1");
}

/** The registers that hold the control block, the time and the end of the lease while its terms are checked. */
export const TERMS = { control: "r2", now: "r3", until: "r4" } as const;

export interface ReadOptions {
  readonly departure: Side;
  readonly arrival: readonly Operand[];
  readonly miss: string;
  /** Emits the checks of the time and the size, which may overwrite only r0, r1 and the {@link TERMS}. */
  readonly requireTerms: () => void;
}

/** Copies the departure to the stack if the lease covers this packet. This is the reader of the sequence lock. */
export function readLease(p: Program, { departure, arrival, miss, requireTerms }: ReadOptions): void {
  const sequence = "r5";
  loadSequence(p, sequence);
  p.move("r0", sequence).compute("and", "r0", 1).jumpIf("r0", "!=", 0, miss);
  arrival.forEach((word, index) => {
    p.get("r0", word).get("r1", inEntry(arrivalSlot(LEASE.arrival, index)));
    p.jumpIf("r0", "!=", "r1", miss);
  });
  p.loadControl(TERMS.control).jumpIfDifferent(inEntry(LEASE.generation), [TERMS.control, CONTROL.generation], miss);
  p.get(TERMS.now, onStack(LOCAL.now)).get(TERMS.until, inEntry(LEASE.until));
  requireTerms();
  const linkAndMacs = slice(LEASE.departure, 0, SHORT_DEPARTURE_BYTES);
  p.copy(onStack(LOCAL.departure), inEntry(departure === "wire" ? LEASE.departure : linkAndMacs), 8);
  loadSequence(p, "r0");
  p.jumpIf("r0", "!=", sequence, miss);
}

/** x86 keeps loads in order. Other CPUs need a barrier, and eBPF has one only as part of an atomic operation. */
function loadSequence(p: Program, dst: Register): void {
  if (process.arch === "x64") p.get(dst, inEntry(LEASE.sequence));
  else p.move(dst, 0).fetchAndAdd(R.entry, LEASE.sequence.offset, dst);
}
