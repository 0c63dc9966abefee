import type { Field } from "../../../../kernel/bpf/struct.ts";
import type { Family } from "../../../../lib/address.ts";
import { PROTOCOL, RELATED, splitEnds, TCP_FLAG } from "../headers.ts";
import { CONTROL } from "../layout.ts";
import type { End } from "../model.ts";
import { inEntry, inNote, LOCAL, localKey, onStack, PASS, type Program, R } from "../program.ts";
import { type RulesetSymbols, requireExaminedRules } from "../ruleset-symbols.ts";
import { copyTuple, otherKey, requireClientPort } from "../tuple.ts";
import { defineFlow, EDGE, FLOW, TIMEOUT_SECONDS } from "./layout.ts";

// Decides whether a packet belongs to a flow on an edge, or starts one. The note's register holds the flow, and the
// entry's register its edge. Conntrack does not know these flows.

type Direction = "request" | "reply";

/** Bytes are counted for one packet in this many. */
const SAMPLING = 16;
const NEW_FLOW = defineFlow(LOCAL.scratch.offset);
const FLAGS = onStack(LOCAL.flags);

/** Falls through if an edge admits the parsed packet, with the receiver's port in `LOCAL.to`. */
export function admitPacket(p: Program, family: Family, sender: End, symbols: RulesetSymbols | undefined): void {
  // The likelier direction comes first.
  const directions: readonly Direction[] = sender === "port" ? ["request", "reply"] : ["reply", "request"];
  p.block((admitted) => {
    for (const direction of directions) {
      p.block((unknown) => {
        findFlow(p, family, direction, unknown);
        findEdge(p, family, sender, direction);
        followFlow(p, family, direction);
        p.jump(admitted);
      });
    }
    requireOpening(p, family);
    p.requireOpenTerms();
    requireExaminedRules(p, symbols);
    copyTuple(p, family, "same");
    findEdge(p, family, sender, "request");
    addFlow(p, family, "unanswered");
    count(p, EDGE.attempts);
    countSample(p, "request");
  });
}

/** Passes the packet on unless it can be the first one of a flow. */
export function requireOpening(p: Program, family: Family): void {
  p.block((opens) => {
    p.get("r0", FLAGS).jumpIf("r0", "==", TCP_FLAG.syn, opens).jumpIf("r0", "!=", TCP_FLAG.ack, PASS);
    p.require(onStack(localKey(family).protocol), PROTOCOL.udp);
  });
  requireClientPort(p, family, "source");
}

/** Adds a flow with the packet's tuple. Passes the packet on if the flow exists, or if there is no room. */
export function addFlow(p: Program, family: Family, state: "unanswered" | "answered"): void {
  p.clear(onStack(NEW_FLOW)).put(onStack(NEW_FLOW.isAnswered), Number(state === "answered"));
  storeExpiry(p, state === "answered" ? "datagrams" : "unanswered");
  if (state === "answered") p.block((udp) => storeExpiry(requireTcp(p, family, udp), "stream"));
  p.update(`flows${family}`, onStack(localKey(family)), onStack(NEW_FLOW), "add").jumpIf("r0", "!=", 0, PASS);
}

/** Leaves the tuple of the flow's client in `otherKey`. */
function findFlow(p: Program, family: Family, direction: Direction, unknown: string): void {
  const key = onStack(otherKey(family));
  // NAT chooses lower ports, on the client's and on the server's node, so its tuples never equal those of a flow.
  requireClientPort(p, family, direction === "request" ? "source" : "destination", unknown);
  if (direction === "reply") p.get("r0", FLAGS).jumpIf("r0", "==", TCP_FLAG.syn, unknown);
  copyTuple(p, family, direction === "request" ? "same" : "reversed");
  p.lookUp(R.note, `flows${family}`, key, unknown);
  p.block((lasts) => {
    p.block((ends) => {
      p.requireBefore(inNote(FLOW.until), ends);
      if (direction === "reply") p.jump(lasts);
      else requireOwnRequest(p, lasts, ends);
    });
    p.delete(`flows${family}`, key).jump(unknown);
  });
}

/**
 * A SYN can reuse the ports of an answered flow. And without an agent, a flow returns to the kernel with its client's
 * next packet, which shows conntrack the direction. Conntrack would not pick up a FIN or an RST.
 */
function requireOwnRequest(p: Program, lasts: string, ends: string): void {
  p.block((notSyn) => p.require(FLAGS, TCP_FLAG.syn, notSyn).require(inNote(FLOW.isAnswered), 0, ends).jump(lasts));
  p.require(FLAGS, TCP_FLAG.ack, lasts).loadControl("r2").requireBefore(["r2", CONTROL.deadline], ends).jump(lasts);
}

/** A packet must arrive where the kernel has seen its sender. This repeats the kernel's checks of the source. */
function findEdge(p: Program, family: Family, sender: End, direction: Direction): void {
  const key = otherKey(family);
  const [own, other] =
    direction === "request" ? [EDGE.clientLink, EDGE.serverLink] : [EDGE.serverLink, EDGE.clientLink];
  p.put(onStack(splitEnds(key.ports)[0]), 0).lookUp(R.entry, `edges${family}`, onStack(key));
  if (sender === "port") p.jumpIfDifferent(inEntry(own), onStack(LOCAL.from), PASS);
  else p.require(inEntry(own), 0);
  p.copy(onStack(LOCAL.to), inEntry(other));
}

/** Updates the flow's state, and counts what the nftables counters of diagnosis/traffic would have counted. */
function followFlow(p: Program, family: Family, direction: Direction): void {
  p.block((done) => {
    p.get("r0", FLAGS).jumpIf("r0", "==", RELATED.error, done);
    if (direction === "reply") countAnswer(p);
    p.block((noFin) => requireFlag(p, TCP_FLAG.fin, noFin).put(inNote(FLOW[`${direction}Fin`]), 1));
    selectExpiry(p, family);
    // The clock is coarse, so most packets leave the cache line to the CPU of the other direction.
    p.get("r1", inNote(FLOW.until)).block((same) => p.jumpIf("r0", "==", "r1", same).put(inNote(FLOW.until), "r0"));
    countSample(p, direction);
  });
}

function countAnswer(p: Program): void {
  p.block((done) => {
    p.require(inNote(FLOW.isAnswered), 0, done).put(inNote(FLOW.isAnswered), 1);
    p.block((accepted) => count(requireFlag(p, TCP_FLAG.rst, accepted), EDGE.resets).jump(done));
    count(p, EDGE.accepted);
  });
}

/** An RST changes no state, so that the next packet undoes a spurious one. */
function selectExpiry(p: Program, family: Family): void {
  p.block((selected) => {
    p.block((isOpen) => {
      p.block((isClosed) => {
        p.block((noReset) => requireFlag(p, TCP_FLAG.rst, noReset).jump(isClosed));
        p.require(inNote(FLOW.requestFin), 1, isOpen).require(inNote(FLOW.replyFin), 1, isOpen);
      });
      loadExpiry(p, "closed").jump(selected);
    });
    p.block((answered) => loadExpiry(p.require(inNote(FLOW.isAnswered), 0, answered), "unanswered").jump(selected));
    p.block((udp) => loadExpiry(requireTcp(p, family, udp), "stream").jump(selected));
    loadExpiry(p, "datagrams");
  });
}

function storeExpiry(p: Program, name: keyof typeof TIMEOUT_SECONDS): void {
  loadExpiry(p, name).put(onStack(NEW_FLOW.until), "r0");
}

/** Leaves the time in r0. */
function loadExpiry(p: Program, name: keyof typeof TIMEOUT_SECONDS): Program {
  p.constant("r1", BigInt(TIMEOUT_SECONDS[name]) * 1_000_000_000n);
  return p.get("r0", onStack(LOCAL.now)).compute("add", "r0", "r1");
}

function requireFlag(p: Program, flag: number, otherwise: string): Program {
  return p.get("r0", FLAGS).compute("and", "r0", flag).jumpIf("r0", "==", 0, otherwise);
}

function requireTcp(p: Program, family: Family, otherwise: string): Program {
  return p.require(onStack(localKey(family).protocol), PROTOCOL.tcp, otherwise);
}

function count(p: Program, counter: Field, amount = 1): Program {
  return p.move("r0", amount).atomicAdd(R.entry, counter.offset, "r0");
}

function countSample(p: Program, direction: Direction): void {
  const { offset } = direction === "request" ? EDGE.sentBytes : EDGE.receivedBytes;
  p.block((done) => {
    count(p.requireSample(SAMPLING, done), EDGE.packets, SAMPLING);
    p.get("r0", onStack(LOCAL.length)).compute("mul", "r0", SAMPLING).atomicAdd(R.entry, offset, "r0");
  });
}
