import { type Operand, slice, span, split } from "../../../../kernel/bpf/struct.ts";
import { MARKS } from "../../../../kernel/packet-path/identifiers.ts";
import type { Family } from "../../../../lib/address.ts";
import { PROTOCOL, splitEnds, TCP_FLAG } from "../headers.ts";
import { CONTROL, LINK, NOTE } from "../layout.ts";
import { inEntry, inNote, LOCAL, LOCAL_EVENT, localKey, onStack, PASS, type Program, R } from "../program.ts";
import { copyTuple, otherKey, requireClientPort } from "../tuple.ts";
import { addFlow, requireOpening } from "./flows.ts";
import { defineEdge, EDGE } from "./layout.ts";

const NEW_EDGE = defineEdge(LOCAL.scratch.offset);
/** The ports of the packet's sender and receiver. A tunnel is 0. */
const ENDS = span(LOCAL.from, LOCAL.to);

/** Stores the edge and the flow of a noted packet that the kernel has accepted from a client and left unchanged. */
export function learnEdge(p: Program, family: Family): void {
  const key = localKey(family);
  p.jumpIfDifferent(onStack(key), inNote(NOTE.key), PASS);
  requireEvidentClient(p, family);
  p.requireOpenTerms().jumpIfDifferent(inNote(NOTE.generation), ["r2", CONTROL.generation], PASS);
  for (const end of [LOCAL.from, LOCAL.to]) {
    p.block((isRemote) => {
      requireLocal(p, onStack(end), isRemote).findLink(onStack(end));
      requireRange(p, family);
      requireRequest(p, family);
    });
  }
  storeEdge(p, family);
  p.block((stored) => {
    p.block((isUnanswered) => {
      p.get("r0", onStack(LOCAL.flags)).jumpIf("r0", "==", TCP_FLAG.syn, isUnanswered);
      p.block((isAnswered) => {
        p.require(onStack(key.protocol), PROTOCOL.udp, isAnswered);
        p.get("r0", onStack(LOCAL.verdict)).jumpIf("r0", "==", MARKS.firstRequest, isUnanswered);
      });
      addFlow(p, family, "answered");
      p.jump(stored);
    });
    addFlow(p, family, "unanswered");
  });
  // The connection's conntrack entry becomes stale, and would refuse the flow if it returned. The agent deletes it.
  p.block((done) => {
    p.require(onStack(key.protocol), PROTOCOL.tcp, done);
    p.clear(onStack(LOCAL_EVENT)).sendEvent("learned", family).jumpIf("r0", "==", 0, done);
    p.delete(`flows${family}`, onStack(key));
  });
}

/** Conntrack takes the server for the client if it has missed a connection's start, so the ports must agree with it. */
function requireEvidentClient(p: Program, family: Family): void {
  requireClientPort(p, family, "source");
  p.block((isEvident) => {
    p.get("r0", onStack(LOCAL.flags))
      .jumpIf("r0", "==", TCP_FLAG.syn, isEvident)
      .jumpIf("r0", "!=", TCP_FLAG.ack, PASS);
    p.require(onStack(localKey(family).protocol), PROTOCOL.tcp, isEvident);
    requireClientPort(p, family, "destination", isEvident);
    p.jump(PASS);
  });
}

function requireLocal(p: Program, end: Operand, otherwise: string): Program {
  return p.get("r0", end).jumpIf("r0", "==", 0, otherwise);
}

/** Passes the packet on unless both of its addresses are in the network of the entry's link. */
function requireRange(p: Program, family: Family): void {
  const [network, mask] = splitEnds(LINK[`range${family}`]);
  for (const address of splitEnds(localKey(family).addresses)) {
    for (const word of split(address, 4)) {
      const at = word.offset - address.offset;
      p.get("r0", onStack(word)).get("r1", inEntry(slice(mask, at, 4)));
      p.compute("and", "r0", "r1").get("r1", inEntry(slice(network, at, 4)));
      p.jumpIf("r0", "!=", "r1", PASS);
    }
  }
}

/**
 * The mark shows that nftables takes the sender for the client. Without a policy, a packet may have missed nftables,
 * and then counts if it cannot be the reply of a translated connection.
 */
function requireRequest(p: Program, family: Family): void {
  p.block((isRequest) => {
    p.require(onStack(LOCAL.verdict), 0, isRequest).require(inEntry(LINK.isJudged), 0);
    p.get("r0", onStack(LOCAL.flags)).jumpIf("r0", "==", TCP_FLAG.syn, isRequest);
    requireOpening(p, family);
    // Only a bridge leaves the TTL unchanged.
    p.jumpIfDifferent(onStack(LOCAL.dscpAndTtl), inNote(NOTE.dscpAndTtl), PASS);
  });
}

/** An edge that exists keeps its counts, and follows an address to another port. */
function storeEdge(p: Program, family: Family): void {
  const key = otherKey(family);
  copyTuple(p, family, "same");
  p.put(onStack(splitEnds(key.ports)[0]), 0);
  p.block((stored) => {
    p.block((missing) => {
      p.lookUp(R.entry, `edges${family}`, onStack(key), missing);
      p.copy(inEntry(span(EDGE.clientLink, EDGE.serverLink)), onStack(ENDS), 8).jump(stored);
    });
    p.clear(onStack(NEW_EDGE)).copy(onStack(NEW_EDGE), onStack(ENDS), 8);
    p.update(`edges${family}`, onStack(key), onStack(NEW_EDGE), "add").jumpIf("r0", "!=", 0, PASS);
  });
}
