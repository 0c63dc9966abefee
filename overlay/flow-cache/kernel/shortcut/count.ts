import { type Field, slice } from "../../../../kernel/bpf/struct.ts";
import type { Family } from "../../../../lib/address.ts";
import { type Frame, PROTOCOL, TCP_FLAG } from "../headers.ts";
import { inEntry, inNote, inPacket, LOCAL, localKey, onStack, PASS, type Program, R } from "../program.ts";
import { defineUdpFlow, EDGE, ROUTE, SYN, SYNS, WAY } from "./layout.ts";
import type { Arrival } from "./route.ts";
import { copyTuple, jumpIfClientPort, otherKey, splitEnds } from "./tuple.ts";

// Counts what the nftables counters of diagnosis/traffic would have counted. Only the client's node counts, so a
// request must come from a local port, and a reply must go to one.

/** Bytes are counted for one packet in this many. */
const SAMPLING = 16;
/** Conntrack's default timeouts for UDP. */
const UDP_TIMEOUT_NS = { unanswered: 30_000_000_000n, answered: 120_000_000_000n } as const;
const FLOW = defineUdpFlow();
const NEW_FLOW = defineUdpFlow(LOCAL.scratch.offset);

type Role = Arrival["role"];
/** The direction of a packet in its connection. */
type Direction = "request" | "reply";

/** Overwrites the entry's register. Falls through. */
export function countTraffic(p: Program, frame: Frame, role: Role): void {
  p.attempt(() => {
    p.block((tcp) => {
      p.require(onStack(localKey(frame.family).protocol), PROTOCOL.udp, tcp);
      countDatagram(p, frame.family, role);
    });
    countHandshake(p, frame, role);
    requireSample(p);
    // Only the handshake shows which end is the client.
    if (role === "container") {
      p.block((notRequest) => {
        findEdge(p, frame.family, "request", notRequest);
        addBytes(p, "request").jump(PASS);
      });
    }
    requireLocalReceiver(p, role);
    findEdge(p, frame.family, "reply", PASS);
    addBytes(p, "reply");
  });
}

function countHandshake(p: Program, { family, tcp }: Frame, role: Role): void {
  const flags = onStack(LOCAL.flags);
  p.attempt(() => {
    p.get("r0", flags).compute("and", "r0", TCP_FLAG.syn | TCP_FLAG.rst);
    p.jumpIf("r0", "==", 0, PASS);
    if (role === "container") {
      p.block((notSyn) => {
        p.require(flags, TCP_FLAG.syn, notSyn);
        passRetransmission(p, tcp);
        countEvent(p, family, "request", EDGE.attempts).jump(PASS);
      });
    }
    requireLocalReceiver(p, role);
    p.block((notAccepted) => {
      p.require(flags, TCP_FLAG.syn | TCP_FLAG.ack, notAccepted);
      countEvent(p, family, "reply", EDGE.accepted).jump(PASS);
    });
    // A refusal is the only reset with sequence number 0.
    p.require(flags, TCP_FLAG.rst | TCP_FLAG.ack)
      .requireData(tcp)
      .require(inPacket(tcp.sequence), 0);
    countEvent(p, family, "reply", EDGE.resets);
  });
}

/** Remembers a SYN. If another one takes its slot, its next retransmission counts as a new attempt. */
function passRetransmission(p: Program, tcp: Frame["tcp"]): void {
  const [ports, sequence] = [inPacket(tcp.ports), inPacket(tcp.sequence)];
  p.requireData(tcp).get("r0", sequence).get("r1", ports).compute("xor", "r0", "r1");
  p.move("r1", "r0").compute("rsh", "r1", 16).compute("xor", "r0", "r1");
  p.compute("and", "r0", SYNS - 1).put(onStack(LOCAL.index), "r0");
  p.lookUp(R.entry, "syns", onStack(LOCAL.index)).get("r2", ports).get("r3", sequence);
  p.block((isNew) => {
    p.get("r0", inEntry(SYN.ports)).jumpIf("r0", "!=", "r2", isNew);
    p.get("r0", inEntry(SYN.sequence)).jumpIf("r0", "==", "r3", PASS);
  });
  p.put(inEntry(SYN.ports), "r2").put(inEntry(SYN.sequence), "r3");
}

/** As in conntrack, the sender of a flow's first packet is its client. Does not fall through. */
function countDatagram(p: Program, family: Family, role: Role): void {
  const key = onStack(localKey(family));
  const findFlow = (tuple: typeof key, otherwise: string): void => {
    p.lookUp(R.entry, `udp${family}`, tuple, otherwise);
    p.get("r0", onStack(LOCAL.now)).get("r1", inEntry(FLOW.until)).jumpIf("r0", ">=", "r1", otherwise);
  };
  const loadExpiry = (state: keyof typeof UDP_TIMEOUT_NS): Program =>
    p.get("r0", onStack(LOCAL.now)).constant("r1", UDP_TIMEOUT_NS[state]).compute("add", "r0", "r1");
  const countBytes = (direction: Direction): void => {
    requireSample(p);
    addEdge(p, family, direction);
    addBytes(p, direction).jump(PASS);
  };
  p.block((request) => {
    p.block((unknown) => {
      findFlow(key, unknown);
      loadExpiry("unanswered");
      p.block((done) => {
        p.get("r1", inEntry(FLOW.isAnswered)).jumpIf("r1", "==", 0, done);
        loadExpiry("answered");
      });
      p.put(inEntry(FLOW.until), "r0").jump(request);
    });
    p.block((isNew) => {
      copyTuple(p, family, "reversed");
      findFlow(onStack(otherKey(family)), isNew);
      loadExpiry("answered").put(inEntry(FLOW.until), "r0");
      p.get("r2", inEntry(FLOW.isAnswered)).put(inEntry(FLOW.isAnswered), 1);
      requireLocalReceiver(p, role);
      p.block((counted) => countEvent(p.jumpIf("r2", "!=", 0, counted), family, "reply", EDGE.accepted));
      countBytes("reply");
    });
    if (role === "container") passBridgedReply(p, family);
    loadExpiry("unanswered").put(onStack(NEW_FLOW.until), "r0").put(onStack(NEW_FLOW.isAnswered), 0);
    p.update(`udp${family}`, key, onStack(NEW_FLOW), "replace");
    if (role === "container") countEvent(p, family, "request", EDGE.attempts);
  });
  if (role === "container") countBytes("request");
  else p.jump(PASS);
}

/** A request that has crossed the bridge itself leaves no state, so its reply must not count as a new flow. */
function passBridgedReply(p: Program, family: Family): void {
  p.block((isRequest) => {
    p.require(inNote(ROUTE.way), WAY.bridged, isRequest);
    jumpIfClientPort(p, family, "source", isRequest);
    jumpIfClientPort(p, family, "destination", PASS);
  });
}

/** Overwrites only r0. */
function requireLocalReceiver(p: Program, role: Role): void {
  if (role === "container") p.get("r0", inNote(ROUTE.way)).jumpIf("r0", "==", WAY.tunnel, PASS);
}

function requireSample(p: Program): void {
  p.call("get_prandom_u32").compute("and", "r0", SAMPLING - 1);
  p.jumpIf("r0", "!=", 0, PASS);
}

function findEdge(p: Program, family: Family, direction: Direction, otherwise: string): void {
  const key = otherKey(family);
  copyTuple(p, family, direction === "request" ? "same" : "reversed");
  p.put(onStack(splitEnds(key.ports)[0]), 0).lookUp(R.entry, `edges${family}`, onStack(key), otherwise);
}

/** Like {@link findEdge}, but adds a missing edge. */
function addEdge(p: Program, family: Family, direction: Direction): void {
  const [key, empty] = [onStack(otherKey(family)), onStack(slice(LOCAL.scratch, 0, EDGE.bytes))];
  p.block((found) => {
    p.block((missing) => {
      findEdge(p, family, direction, missing);
      p.jump(found);
    });
    p.clear(empty).update(`edges${family}`, key, empty, "add").lookUp(R.entry, `edges${family}`, key);
  });
}

function countEvent(p: Program, family: Family, direction: Direction, counter: Field): Program {
  addEdge(p, family, direction);
  return p.move("r0", 1).atomicAdd(R.entry, counter.offset, "r0");
}

function addBytes(p: Program, direction: Direction): Program {
  const counter = direction === "request" ? EDGE.sentBytes : EDGE.receivedBytes;
  return p.get("r0", onStack(LOCAL.length)).compute("mul", "r0", SAMPLING).atomicAdd(R.entry, counter.offset, "r0");
}
